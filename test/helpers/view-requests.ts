// Requests for view.sock, as Python expressions, for tests that talk to the agent from inside a lab node.
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';

const pythonBytes = (bytes: Buffer): string => `bytes.fromhex("${bytes.toString('hex')}")`;

/** Requests a view with the given optional data. */
export function viewRequest(...kinds: string[]): string {
  return pythonBytes(encodeFrame(FRAME.view, encodeControl('ViewRequest', { kinds })));
}

/** Requests one file of a process on the node with the ID `node`. */
export function fileRequest(node: number, pid: number | string, name: string): string {
  const request = encodeControl('ViewFileRequest', { node, pid: Number(pid), tid: 0, name });
  return pythonBytes(encodeFrame(FRAME.viewFile, request));
}
