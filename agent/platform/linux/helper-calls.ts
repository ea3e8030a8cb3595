// Calls the C helpers whose requests are HELPER_REQUEST frames on standard input, and whose replies are
// HELPER_REPLY frames on standard output; see native/base/agent/control.h.
import { execFile, type ExecLimits } from './child-process';
import { decodeControl, encodeControl, type Inputs, type Outputs } from '../wire/control';
import { encodeFrame, FRAME, FrameReader } from '../wire/frames';

/** Encodes a helper's standard input. Throws like `encodeControl`. */
export function encodeRequest<Name extends keyof Inputs>(name: Name, message: Inputs[Name]): Buffer {
  return encodeFrame(FRAME.helperRequest, encodeControl(name, message));
}

/** Decodes a helper's standard output. Ignores an incomplete last frame, and throws on any other invalid data. */
export function decodeReplies<Name extends keyof Outputs>(name: Name, output: Buffer): Outputs[Name][] {
  const replies: Outputs[Name][] = [];
  new FrameReader().read(output, ({ type, payload }) => {
    if (type !== FRAME.helperReply)
      throw new Error(`expected a ${name} message, but got a frame of type ${type}`);
    replies.push(decodeControl(name, payload));
    return true;
  });
  return replies;
}

/**
 * Runs a helper that answers a request with exactly one reply.
 *
 * @param command the helper's path, and its subcommand if the helper has several
 * @param request the result of `encodeRequest`
 * @throws like `execFile`, or if the output is not exactly one reply of type `replyName`
 */
export async function callHelper<Name extends keyof Outputs>(
  [program, ...args]: readonly [string, ...string[]],
  request: Buffer,
  replyName: Name,
  limits: ExecLimits,
): Promise<Outputs[Name]> {
  const { stdoutBytes } = await execFile(program, args, { ...limits, input: request });
  const [reply, ...others] = decodeReplies(replyName, stdoutBytes);
  if (reply === undefined || others.length > 0) throw new Error(`${program} did not send exactly one reply`);
  return reply;
}
