// Refusals about authorization of users and nodes. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const AUTHORIZATION_REFUSALS = {
  'capabilities-locked': {
    kind: 'not-permitted',
    message: () => 'the process has dropped CHANGE_KERRIGHED_CAP, so its capabilities cannot be changed',
    summary: 'The process has dropped the right to change its capabilities.',
    remedy: 'Start a new process from a parent that still has this capability.',
  },
  'capability-dropped': {
    kind: 'not-permitted',
    message: ({ capabilities }: { capabilities: string }) =>
      `${capabilities} was dropped from the permitted set and cannot be regained`,
    summary: 'The permitted set of a process can only shrink.',
    remedy: 'Start a new process from a parent that still has this capability.',
  },
  'process-not-permitted': {
    kind: 'not-permitted',
    message: ({ pid }: { pid: number }) => `(${pid}): Operation not permitted`,
    summary: 'The caller may not signal the process, and so may not control it.',
    remedy: 'Run the command as the owner of the process, or as root.',
  },
  'caller-confined': {
    kind: 'not-permitted',
    message: ({ confinement }: { confinement: string }) =>
      `the calling process is confined by ${confinement}, which this request would bypass`,
    summary: 'The caller runs in a sandbox or container, or as root without capabilities.',
    remedy: 'Run the command outside the sandbox.',
  },
  'confinement-unknown': {
    kind: 'not-permitted',
    message: ({ error }: { error: string }) =>
      `cannot check whether the calling process is confined: ${error}`,
    summary: 'The agent could not inspect the caller with ptrace.',
    remedy: 'Run the command without a debugger, and check that kernel.yama.ptrace_scope is below 3.',
  },
  'process-confined': {
    kind: 'cannot-move',
    message: ({ pid, confinement }: { pid: number; confinement: string }) =>
      `process ${pid} is confined by ${confinement}, which a restored process would not have`,
    summary: 'The process is confined by Landlock, AppArmor, SELinux or its cgroup.',
    remedy: 'Start the program on the node where it should run.',
  },
  'cgroup-unknown': {
    kind: 'cannot-move',
    message: ({ pid, error }: { pid: number; error: string }) =>
      `cannot check whether process ${pid} is confined by its cgroup: ${error}`,
    summary: 'The agent could not list the BPF programs of a cgroup.',
    remedy: 'Try again.',
  },
  'cgroup-unusable': {
    kind: 'not-permitted',
    message: ({ pid }: { pid: number }) =>
      `cannot record the capabilities of process ${pid}: its delegated cgroup accepts no child cgroup with processes`,
    summary: 'The delegated cgroup of the process is threaded, or has reached its limit of child cgroups.',
    remedy: 'Start the program in a cgroup of the type "domain".',
  },
  'landlock-unknown': {
    kind: 'cannot-move',
    message: ({ pid, error }: { pid: number; error: string }) =>
      `cannot check whether process ${pid} is confined by Landlock: ${error}`,
    summary: 'The agent could not check a process for Landlock.',
    remedy: 'Try again, or start the program with `krgrun --no-io-uring`.',
  },
  'subordinate-gid': {
    kind: 'not-permitted',
    message: ({ gid }: { gid: number }) =>
      `group ${gid} is a subordinate GID (/etc/subgid), which belongs to another user on other nodes`,
    summary: 'The process has a subordinate GID that has no name.',
    remedy: 'Start the program without that group.',
  },
  'subordinate-id-on-target': {
    kind: 'not-permitted',
    message: ({ type, id, node }: { type: 'UID' | 'GID'; id: number; node: string }) =>
      `${type} ${id} is a subordinate ID (/etc/sub${type.toLowerCase()}) of a user of ${node}`,
    summary: 'A user of the target may assume the UID or a GID of the process.',
    remedy: 'Move the ranges in /etc/subuid and /etc/subgid on the target away from the IDs of accounts.',
  },
  'subordinate-uid': {
    kind: 'not-permitted',
    message: ({ uid }: { uid: number }) =>
      `UID ${uid} is a subordinate UID from /etc/subuid, and not an account`,
    summary: 'The process runs under a subordinate UID, as in a rootless container.',
    remedy: 'Run the command under your own UID.',
  },
  'user-not-listed': {
    kind: 'not-permitted',
    message: ({ user, node, step }: { user: string; node: string; step: string }) =>
      `user ${user} may not use krg on ${node}. Ask the administrator of ${node} to ${step}`,
    summary: "The node's setting `access.users`, or `access.guests` for a guest, does not include the user.",
    remedy: 'Ask the administrator to add you to the group `krg`, or to that setting.',
  },
  'process-hidden': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) =>
      `you have no process ${pid}, and the option hidepid of this node's /proc hides other users' processes`,
    summary: 'The process has exited, or belongs to another user while `/proc` is mounted with `hidepid`.',
    remedy: 'List your processes with `krgps`, and your finished jobs with `krgadm history`.',
  },
  'invalid-user-list': {
    kind: 'bad-input',
    message: ({ entry }: { entry: string }) =>
      `--users has the invalid entry ${entry}: expected user names, UIDs, @groups or *, separated by commas`,
    summary: 'An entry of `krgadm init --users` is malformed.',
    remedy: "Write the list as in `--users 'ann,1042,@staff'`.",
  },
  'user-list-for-rootless': {
    kind: 'bad-input',
    message: () => '--users does not apply with --user, because a rootless agent serves only its owner',
    summary: '`krgadm init` was given both `--user` and `--users`.',
    remedy: 'Omit one of the two options.',
  },
  'account-denied': {
    kind: 'not-permitted',
    message: ({ name, node, error }: { name: string; node: string; error: string }) =>
      `PAM on ${node} rejects the account ${name}: ${error}`,
    summary: "The account has expired on the node, or the node's PAM service `krg` denies it.",
    remedy: 'Ask the administrator to check the account and /etc/pam.d/krg on that node.',
  },
  'account-unknown': {
    kind: 'failed',
    message: ({ uid, node, error }: { uid: number; node: string; error: string }) =>
      `${node} cannot check the account of UID ${uid}: ${error}`,
    summary: 'PAM or the user database failed or did not answer in time.',
    remedy: "Check the node's directory service, and try again.",
  },
  'gid-mismatch': {
    kind: 'cannot-move',
    message: ({ gid, name, homeName }: { gid: number; name: string; homeName: string }) =>
      `GID ${gid} is ${name} on this node but ${homeName} on the home node`,
    summary: "One of the process's GIDs denotes different groups on the two nodes.",
    remedy: 'Use the same GIDs on all nodes, or remove the user from the group.',
  },
  'request-without-user': {
    kind: 'not-permitted',
    message: () => 'the request does not identify the calling user',
    summary: 'A request has no user credentials.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'task-uid-mismatch': {
    kind: 'not-permitted',
    message: ({ uid, homeName }: { uid: number; homeName: string }) =>
      `UID ${uid} is ${homeName} on the home node but belongs to another user on the target node`,
    summary: "The task's UID belongs to different users on the two nodes.",
    remedy: 'Use the same UIDs on all nodes.',
  },
  'task-owner-without-account': {
    kind: 'not-permitted',
    message: ({ node, name, uid, gid }: { node: string; name: string; uid: number; gid: number }) =>
      `${node} has no account ${name} with UID ${uid} in group ${gid}, which a task from a rootless agent needs`,
    summary: "The node lacks the account of the rootless agent's owner, or the account has left its group.",
    remedy:
      'Ask the administrator for an account on that node, or for a new token if your group has changed.',
  },
  'wait-not-permitted': {
    kind: 'not-permitted',
    message: ({ pid }: { pid: number }) => `cannot wait for process ${pid}: Operation not permitted`,
    summary: 'The process belongs to another user.',
    remedy: 'Run the command as the owner of the process, or as root.',
  },
  'agent-call-denied': {
    kind: 'not-permitted',
    message: ({ error }: { error: string }) => `${error}`,
    summary: 'The local agent accepts this request only from root.',
    remedy: 'Run the command as root.',
  },
} satisfies RefusalDefinitions;
