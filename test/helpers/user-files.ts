// Runs the commands of krg-user-files as separate programs, for tests that trace the helper or take the agent's
// place.
import { join } from 'node:path';
import { execFile } from '../../agent/platform/linux/child-process';
import { readStat } from '../../agent/platform/linux/proc/proc';
import type { ProcessRef } from '../../agent/platform/linux/proc/process-ref';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import {
  encodeCommand,
  type CommandName,
  type RequestOf,
} from '../../agent/platform/native/user-file-commands';

export const USER_FILES = join(__dirname, '../../native/build/krg-user-files');

/** Returns the reference to one of root's processes. */
export const rootProcess = (pid = 0): ProcessRef => ({
  outerPid: pid,
  startTicks: readStat(pid)?.startTicks ?? -1,
  uid: 0,
});

/** Returns the standard input for a command. */
export const commandInput = <Name extends CommandName>(name: Name, request: RequestOf<Name>): Buffer =>
  encodeFrame(FRAME.helperRequest, encodeCommand(name, request));

/** Runs a command. Rejects with the program's error output on failure. */
export const runUserFiles = <Name extends CommandName>(
  name: Name,
  request: RequestOf<Name>,
): Promise<unknown> => execFile(USER_FILES, [name], { input: commandInput(name, request), timeout: 60_000 });
