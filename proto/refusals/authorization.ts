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
