// Refusals about checkpoints, restarts and fault-tolerant jobs. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const CHECKPOINT_REFUSALS = {
  'remote-node-returned': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is reachable again, so the job is not restarted`,
    summary: 'The node that ran the job has returned.',
    remedy: 'Check the job with `krgps`.',
  },
  'checkpoint-missing': {
    kind: 'not-found',
    message: ({ path }: { path: string }) => `the checkpoint in ${path} no longer exists`,
    summary: 'The checkpoint was removed.',
    remedy: 'Start the program again.',
  },
  'checkpoint-in-use': {
    kind: 'busy',
    message: ({ pid, version }: { pid: number; version: number }) =>
      `the job ${pid} needs checkpoint version ${version} to restart after a node failure`,
    summary: 'A job on a remote node has no newer checkpoint.',
    remedy: 'Try again when `krgadm jobs` shows a newer checkpoint, or end the job.',
  },
  'no-image-endpoint': {
    kind: 'failed',
    message: () => 'the target node offered no endpoint for the images',
    summary: 'The target is not ready to receive the checkpoint.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'checkpoint-foreign-files': {
    kind: 'cannot-move',
    message: () => 'the process uses the files of a node other than its home node',
    summary: "The process does not use its home node's files.",
    remedy: 'Checkpoint the ancestor that started the process.',
  },
  'checkpoint-too-large': {
    kind: 'no-room',
    message: ({ size, quota }: { size: string; quota: string }) =>
      `the checkpoint would take ${size}, and ${quota}`,
    summary: 'The checkpoint exceeds the available space or the quota.',
    remedy: 'Free some space or raise the quota.',
  },
  'checkpoint-owns-terminal': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the process tree owns the terminal ${path}, which a restart cannot recreate`,
    summary: 'The tree owns a pseudo-terminal.',
    remedy: 'Checkpoint the program that runs inside the terminal instead.',
  },
  'savepoint-not-expected': {
    kind: 'not-found',
    message: () => 'the home node has no checkpoint in progress for the process',
    summary: 'A node requested a savepoint for a checkpoint that is not in progress.',
    remedy: 'Try the checkpoint again.',
  },
  'open-file-backup-failed': {
    kind: 'busy',
    message: ({ error }: { error: string }) => `the open files could not be backed up: ${error}`,
    summary: 'A file that the process has open could not be added to the checkpoint.',
    remedy: 'Retry the checkpoint.',
  },
  'job-has-no-streams': {
    kind: 'not-found',
    message: () =>
      'the job has no streams to attach to: you can attach only to a running job that was restarted after a reboot',
    summary: 'The PID is not that of a job that this node has restarted after a reboot.',
    remedy: "Run `krgadm attach` on the job's home node, with a PID from `krgadm jobs`.",
  },
  'job-of-other-user': {
    kind: 'not-permitted',
    message: () => 'permission denied: the job belongs to another user',
    summary: "Only a job's user and root may attach to the job.",
    remedy: "Run `krgadm attach` as the job's user.",
  },
  'job-account-removed': {
    kind: 'not-permitted',
    message: ({ name }: { name: string }) => `the account ${name} no longer exists`,
    summary: "The job's user account was removed.",
    remedy: 'Restore the account.',
  },
  'job-account-changed': {
    kind: 'not-permitted',
    message: ({ uid, recordedName, name }: { uid: number; recordedName: string; name: string }) =>
      `UID ${uid} belonged to ${recordedName} and now belongs to ${name}`,
    summary: "The job's UID belongs to a different account.",
    remedy: 'Restore the original account.',
  },
  'job-account-invalid': {
    kind: 'not-permitted',
    message: ({ name, error }: { name: string; error: string }) =>
      `the account ${name} is not valid: ${error}`,
    summary: "PAM rejects the job's user account.",
    remedy: 'Unlock or renew the account.',
  },
  'job-group-removed': {
    kind: 'not-permitted',
    message: ({ name, gid }: { name: string; gid: number }) =>
      `${name} is no longer in group ${gid}, the job's primary group`,
    summary: 'The user has left the group that the job ran in.',
    remedy: 'Add the user to the group again.',
  },
  'job-needs-root': {
    kind: 'not-permitted',
    message: ({}: { directory: string }) =>
      `a job that runs as root or as several users is not restarted automatically`,
    advice: ({ directory }: { directory: string }) => `As root, run \`restart ${directory}\`.`,
    summary: 'The job has the credentials of root or of several users.',
    remedy: 'Restart the job as root with `restart`.',
  },
  'job-settings-not-stored': {
    kind: 'failed',
    message: ({ pid, cause }: { pid: number; cause: string }) =>
      `process ${pid} has the new settings, but a restart from its checkpoint would undo them, because its home node has not stored the change: ${cause}`,
    summary: "A change of a job's capabilities, lock or node sets did not reach the disk of its home node.",
    remedy: 'Repeat the command when the home node responds and has free disk space.',
  },
  'job-lost': {
    kind: 'failed',
    message: ({
      node,
      reason,
      obstacle,
    }: {
      node: string;
      reason: string;
      obstacle: string;
      directory: string;
    }) =>
      `the job was lost on ${node} (${reason}), and its parent has seen it killed. The restart is not automatic, because ${obstacle}`,
    advice: ({ directory }: { directory: string }) =>
      `The checkpoints are kept. Check the job's files, which are not rolled back, and run \`restart ${directory}\` as root.`,
    summary:
      "A lost job cannot restart under its parent, and is root's, was killed, has lost its cgroup or runs again.",
    remedy: "Check the job's files, and restart the job as root with `restart`.",
  },
  'job-files-not-rolled-back': {
    kind: 'cannot-move',
    message: ({ obstacle }: { pid: number; obstacle: string }) =>
      `the job's files cannot be rolled back to its checkpoint: ${obstacle}`,
    advice: ({ pid }: { pid: number; obstacle: string }) =>
      `Check the files. To restart the job with the files as they are, run \`krgadm jobs --keep-files ${pid}\` on its home node.`,
    summary: "A rollback of the job's files would be incomplete, or would destroy another process's work.",
    remedy: 'Check the files, and run `krgadm jobs --keep-files PID`.',
  },
  'job-not-waiting': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `no job ${pid} awaits a restart on this node`,
    summary: 'The job is running, or has another home node.',
    remedy: "Check `krgadm jobs`, and run the command on the job's home node.",
  },
  'job-ambiguous': {
    kind: 'not-permitted',
    message: ({ pid, jobs }: { pid: number; jobs: string }) =>
      `several jobs with the PID ${pid} await a restart (${jobs})`,
    advice: () =>
      "Run the command as the job's user. To choose among one user's jobs, run `restart DIRECTORY` as root, which rolls back no files.",
    summary: 'A job that awaits its restart does not hold its PID, so a later job can get the same PID.',
    remedy: "Run the command as the job's user, or restart the job as root with `restart`.",
  },
  'job-restart-stalled': {
    kind: 'busy',
    message: () =>
      'the restart is still in progress: files are not available yet, or a disk is not responding',
    summary: "The restart is waiting for the job's files.",
    remedy: 'Check that the file systems are mounted.',
  },
  'job-restart-failed': {
    kind: 'failed',
    message: ({ error }: { error: string }) => error,
    summary: '`krg-restart` could not restore the job.',
    remedy: 'Fix the cause; krg retries automatically.',
  },
  'restricted-file-replaced': {
    kind: 'failed',
    message: ({ path }: { path: string }) =>
      `the restricted file ${path} has changed since the checkpoint, and the user may not open it`,
    summary: 'A file that root must open for the restart was replaced or changed.',
    remedy: 'Put the original file back.',
  },
  'restart-in-container': {
    kind: 'not-permitted',
    message: () => 'a checkpoint cannot be restarted from inside a container',
    summary: "The caller is not in the agent's namespaces.",
    remedy: 'Run `restart` outside the container, or ask root.',
  },
  'checkpoint-not-owned': {
    kind: 'not-permitted',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `the checkpoint of ${pid} (${comm}) does not belong to you`,
    summary: 'The checkpoint has other credentials than the caller.',
    remedy: 'Ask root to restart the checkpoint.',
  },
  'restart-needs-privilege': {
    kind: 'not-permitted',
    message: ({ pid, comm, privilege }: { pid: number; comm: string; privilege: string }) =>
      `${pid} (${comm}) ran with ${privilege}, which you do not have`,
    summary: 'The process had a group, capability or login UID that the caller lacks.',
    remedy: 'Ask root to restart the checkpoint.',
  },
  'restart-tainted': {
    kind: 'not-permitted',
    message: ({ pid, comm, node }: { pid: number; comm: string; node: string }) =>
      `${pid} (${comm}) ran on the untrusted node ${node} under krg 0.1. That node may have changed the program and its files, and a restart gives the program its user's full access`,
    advice: ({ pid }: { pid: number }) =>
      `If you trust that node's operator, confirm the restart, as with \`restart --confirm ${pid}\`. Otherwise check the files, and start the program again.`,
    summary:
      'A checkpoint or job that ran on an untrusted node of krg 0.1 restarts only after a confirmation.',
    remedy: 'Run `restart` on a terminal or with `--confirm`, or start the program again.',
  },
  'path-taken-over': {
    kind: 'failed',
    message: ({ path, uid }: { path: string; uid: number }) =>
      `${path} now belongs to user ${uid}, who is not its recorded owner`,
    summary: 'A checkpointed or suspended program would resume with a file or directory of another user.',
    remedy: 'Put the original back. If you trust the contents, replace the path with a copy of your own.',
  },
  'path-vanished': {
    kind: 'failed',
    message: ({ path }: { path: string }) => `${path} no longer exists, and another user could create it`,
    summary: 'A checkpointed or suspended program needs a path that is missing from a shared directory.',
    remedy: 'Put the original back. Keep the files of jobs out of directories that a reboot clears.',
  },
  'restart-caller-confined': {
    kind: 'not-permitted',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `you run under a seccomp filter or no_new_privs, which a restart of ${pid} (${comm}) would escape`,
    summary: 'The caller is confined by seccomp or `no_new_privs`.',
    remedy: 'Ask root to restart the checkpoint.',
  },
  'restart-restricted-file': {
    kind: 'not-permitted',
    message: ({ pid, comm, path }: { pid: number; comm: string; path: string }) =>
      `${pid} (${comm}) had ${path} open, which you may not open`,
    summary: 'The process had a restricted file open.',
    remedy: 'Ask root to restart the checkpoint.',
  },
  'restart-in-progress': {
    kind: 'busy',
    message: () => 'another restart of yours is in progress',
    summary: 'A user can run only one restart at a time.',
    remedy: 'Retry after that restart completes.',
  },
  'checkpoint-from-newer-criu': {
    kind: 'failed',
    message: ({
      checkpointVersion,
      node,
      installedVersion,
    }: {
      checkpointVersion: string;
      node: string;
      installedVersion: string;
    }) =>
      `the checkpoint was written by CRIU ${checkpointVersion}, but ${node} has the older version ${installedVersion}`,
    summary: 'CRIU on this node is older than the CRIU that wrote the checkpoint.',
    remedy: 'Upgrade CRIU, or restart on another node.',
  },
  'restart-pid-in-use': {
    kind: 'busy',
    message: ({
      pid,
      comm,
      takenPid,
      holder,
      node,
    }: {
      pid: number;
      comm: string;
      takenPid: number;
      holder: string;
      node: string;
    }) => `cannot restart ${pid} (${comm}): PID ${takenPid} is in use by ${holder} on ${node}`,
    summary: 'Another process has a PID that the checkpoint needs.',
    remedy: 'Kill that process or wait for it to exit.',
  },
  'restart-on-wrong-node': {
    kind: 'not-permitted',
    message: ({ pid, comm, node, state }: { pid: number; comm: string; node: string; state: string }) =>
      `the PIDs of ${pid} (${comm}) belong to ${node}, which is ${state}`,
    summary: "Another node can restart a checkpoint only while the checkpoint's home node is down.",
    remedy: 'Run `restart` on that node.',
  },
  'no-own-checkpoint': {
    kind: 'not-found',
    message: ({ name }: { name: string }) => `you have no checkpoint of ${name} on this node`,
    summary: 'The caller owns no such checkpoint on this node.',
    remedy: 'List the checkpoints with `restart --list`.',
  },
  'checkpoint-removed': {
    kind: 'not-found',
    message: ({ directory }: { directory: string }) =>
      `the checkpoint in ${directory} was removed during the restart`,
    summary: 'The checkpoint was removed while its restart was being prepared.',
    remedy: 'List the checkpoints with `restart --list`.',
  },
  'checkpoint-not-found': {
    kind: 'not-found',
    message: ({ name, base }: { name: string; base: string }) =>
      `there is no checkpoint of ${name} in ${base}`,
    summary: 'The directory has no checkpoint of the process.',
    remedy: 'List the checkpoints with `restart --list`.',
  },
  'checkpoint-version-not-found': {
    kind: 'not-found',
    message: ({
      version,
      name,
      base,
      versions,
    }: {
      version: number;
      name: string;
      base: string;
      versions: string;
    }) => `there is no version ${version} of ${name} in ${base} (available: ${versions})`,
    summary: 'The checkpoint version does not exist.',
    remedy: 'List the checkpoints with `restart --list`.',
  },
  'checkpoint-owner-ambiguous': {
    kind: 'not-permitted',
    message: ({ name, versions }: { name: string; versions: string }) =>
      `the checkpoints of ${name} belong to different users (${versions}); specify the version`,
    summary:
      'Processes of several users have had the PID, so the newest checkpoint may be of another program.',
    remedy: 'List the checkpoints with `restart --list`, and specify the version.',
  },
  'checkpoint-format-unsupported': {
    kind: 'failed',
    message: ({ directory }: { directory: string }) =>
      `${directory} was written by an incompatible version of krg`,
    summary: 'The manifest has an unknown format.',
    remedy: 'Use the version of krg that wrote the checkpoint, or remove it with `checkpoint -r`.',
  },
  'checkpoint-old-needs-caller': {
    kind: 'not-permitted',
    message: ({ directory }: { directory: string }) =>
      `${directory} is from an older krg that did not protect the recorded credentials, so krg does not restart it automatically`,
    summary: 'A checkpoint of format 2 restarts only on request.',
    remedy: 'As root, run `restart -d` with the directory of the checkpoint.',
  },
  'checkpoint-old-root-opened': {
    kind: 'not-permitted',
    message: ({ directory, path }: { directory: string; path: string }) =>
      `${directory} has ${path} open, which only root can open, and the older krg that wrote the checkpoint did not record which access the program had`,
    summary: 'Root cannot safely reopen a file for a checkpoint of format 2.',
    remedy: 'Use the version of krg that wrote the checkpoint, or remove it with `checkpoint -r`.',
  },
  'checkpoint-manifest-unreadable': {
    kind: 'not-found',
    message: ({ directory, file }: { directory: string; file: string }) =>
      `${directory} is not a checkpoint: ${file} is missing or unreadable`,
    summary: 'The directory has no readable manifest.',
    remedy: 'List the checkpoints with `restart --list`.',
  },
  'checkpoint-without-savepoint': {
    kind: 'failed',
    message: ({ node }: { node: string }) =>
      `${node} requested no savepoint during the checkpoint, so later file changes could not be rolled back`,
    summary: 'The remote node did not report when it froze the process.',
    remedy: 'Check that all nodes run the same version of krg.',
  },
  'checkpoint-identity-mismatch': {
    kind: 'not-permitted',
    message: ({ pid }: { pid: number }) =>
      `the received checkpoint does not have the PID or credentials of process ${pid}`,
    summary: "The remote node's checkpoint contradicts the home node's record.",
    remedy: "Check the agent's log on the remote node.",
  },
  'checkpoint-file-not-allowed': {
    kind: 'failed',
    message: ({ name }: { name: string }) => `the checkpoint was rejected: ${name} is not a CRIU image`,
    summary: "The remote node sent a file that could pass for one of the home node's own.",
    remedy:
      'Check that both nodes run the same version of krg. Otherwise the remote node may be compromised.',
  },
  'checkpoint-transfer-over-quota': {
    kind: 'no-room',
    message: ({ quota }: { quota: string }) =>
      `the received checkpoint exceeds the available space: ${quota}`,
    summary: 'The checkpoint outgrew the available space or the quota during the transfer.',
    remedy: 'Free some space or raise the quota.',
  },
  'not-checkpointable': {
    kind: 'not-permitted',
    message: ({ label, deniedPid }: { label: string; deniedPid: number }) =>
      `${label} cannot be checkpointed: CHECKPOINTABLE was dropped from the permitted set of process ${deniedPid}`,
    summary: 'A process of the tree lacks the `CHECKPOINTABLE` capability.',
    remedy: 'Start the program again with that capability.',
  },
  'checkpoint-directory-unsafe': {
    kind: 'not-permitted',
    message: ({ path }: { path: string }) =>
      `${path} is not a directory that only root can write, so its contents cannot be trusted`,
    summary: 'Another user could change the checkpoint directory or one of its parents.',
    remedy: 'Use a directory that only root can write.',
  },
  'checkpoint-process-not-found': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `there is no process ${pid} in this cluster`,
    summary: 'The process to checkpoint does not exist.',
    remedy: 'Check the PID with `krgps`.',
  },
  'checkpoint-process-busy': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) => `process ${pid} is already being migrated or checkpointed`,
    summary: 'A migration or another checkpoint of the process is in progress.',
    remedy: 'Retry after that operation completes.',
  },
  'checkpoint-pid-missing': {
    kind: 'bad-input',
    message: () => 'no process was specified',
    summary: '`checkpoint` was run without a PID.',
    remedy: 'Give a PID, or use `--list`.',
  },
  'checkpoint-version-unexpected': {
    kind: 'bad-input',
    message: ({ text }: { text: string }) => `unexpected version argument ${text}`,
    summary: 'A version was given without `--remove`.',
    remedy: 'Give a version only with `--remove`.',
  },
  'invalid-checkpoint-version': {
    kind: 'bad-input',
    message: ({ text }: { text: string }) => `invalid checkpoint version ${text}`,
    summary: 'The version is not a number.',
    remedy: 'Give a number that `restart --list` shows.',
  },
  'restart-argument-missing': {
    kind: 'bad-input',
    message: () => 'no checkpoint was specified',
    summary: '`restart` was run without a PID or directory.',
    remedy: 'Give a PID or a checkpoint directory, or use `--list`.',
  },
  'checkpoint-damaged': {
    kind: 'failed',
    message: ({ damage }: { damage: string }) => damage,
    summary: 'A file of the checkpoint does not match its checksum.',
    remedy: 'Use an earlier version of the checkpoint.',
  },
} satisfies RefusalDefinitions;
