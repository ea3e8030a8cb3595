// Looks up the caller's account for krgsh. A UID need not have an account, as in many containers.
import { userInfo } from 'node:os';

export interface Account {
  readonly name: string;
  readonly home: string;
  readonly shell: string;
}

/** Returns the caller's account. Without one, the name is the UID, the home is $HOME or /, and the shell is sh. */
export function callerAccount(): Account {
  try {
    const { username, homedir, shell } = userInfo();
    return { name: username, home: homedir, shell: shell ?? '/bin/sh' };
  } catch {
    // $SHELL could name krgsh itself.
    return { name: String(process.getuid?.()), home: process.env['HOME'] || '/', shell: '/bin/sh' };
  }
}
