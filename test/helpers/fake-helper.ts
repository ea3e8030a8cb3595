// Builds shell scripts that stand in for a C helper with a fixed reply; see agent/platform/linux/helper-calls.ts.
import { encodeControl, type Inputs } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';

/** Returns the bytes that a helper writes for a reply. */
export function encodeReply<Name extends keyof Inputs>(name: Name, message: Inputs[Name]): Buffer {
  return encodeFrame(FRAME.helperReply, encodeControl(name, message));
}

/** Returns a shell command that prints a helper's reply. */
export function printReply<Name extends keyof Inputs>(name: Name, message: Inputs[Name]): string {
  return `printf '${[...encodeReply(name, message)].map((byte) => `\\${byte.toString(8)}`).join('')}'`;
}
