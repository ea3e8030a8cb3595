// Builds shell scripts that stand in for a C helper with a fixed reply; see agent/platform/native/helper-calls.ts.
import { encodeControl, type Inputs } from '../../agent/platform/native/control';
import { encodeFrame, FRAME } from '../../agent/platform/native/frames';

/** Returns the bytes that a helper writes for a reply. */
export function encodeReply<Name extends keyof Inputs>(name: Name, message: Inputs[Name]): Buffer {
  return encodeFrame(FRAME.helperReply, encodeControl(name, message));
}

/** Returns a shell command that prints a helper's reply. */
export function printReply<Name extends keyof Inputs>(name: Name, message: Inputs[Name]): string {
  return `printf '${[...encodeReply(name, message)].map((byte) => `\\${byte.toString(8)}`).join('')}'`;
}
