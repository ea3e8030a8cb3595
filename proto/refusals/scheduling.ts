// Refusals about scheduler settings, `krgadm why`, draining and powering off nodes. Part of the table in
// table.ts.
import type { RefusalDefinitions } from './definition';

export const SCHEDULING_REFUSALS = {
  'not-suspendable': {
    kind: 'cannot-move',
    message: ({ pid, cause }: { pid: number; cause: string }) =>
      `${pid} cannot be suspended to disk: ${cause}`,
    summary: 'A node was running out of memory, but could not suspend this job. The job stays in memory.',
    remedy: 'Start memory-hungry jobs with `krgrun --memory SIZE`, so that they wait until they fit.',
  },
  'file-replaced-while-suspended': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `${path} was replaced or deleted while the process was suspended`,
    summary: 'A suspended job would resume with another file than the one that it had open or mapped.',
    remedy: 'Move the original file back, or kill the job and start it again.',
  },
  'unknown-scheduler-setting': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) => `unknown scheduler setting ${JSON.stringify(name)}`,
    summary: 'The scheduler has no setting of that name.',
    remedy: 'List the settings with `krgadm scheduler show`.',
  },
  'invalid-scheduler-choice': {
    kind: 'bad-input',
    message: ({ name, text, choices }: { name: string; text: string; choices: readonly string[] }) =>
      `invalid value ${JSON.stringify(text)} for ${name}: expected one of ${choices.join(', ')}`,
    summary: 'The value is not one of the choices of the scheduler setting.',
    remedy: 'Use one of these values, or `default` to reset the setting.',
  },
  'invalid-scheduler-number': {
    kind: 'bad-input',
    message: (values: { name: string; text: string; min: number; max: number; isInteger: boolean }) =>
      `invalid value ${JSON.stringify(values.text)} for ${values.name}: expected ${values.isInteger ? 'an integer' : 'a number'} from ${values.min} to ${values.max}`,
    summary: 'The value is not a number in the range of the scheduler setting.',
    remedy: 'Use a value in this range, or `default` to reset the setting.',
  },
  'invalid-node-speed': {
    kind: 'bad-input',
    message: ({ text, max }: { text: string; max: number }) =>
      `invalid value ${JSON.stringify(text)} for speed: expected a number above 0 and at most ${max}`,
    summary: 'The speed of a node is not a number in the allowed range.',
    remedy: 'Give the speed relative to the reference node (1), or `default` to reset the setting.',
  },
  'rootless-scheduler-scope': {
    kind: 'not-permitted',
    message: ({ node }: { node: string }) =>
      `a rootless agent (krgd --user) cannot access the scheduler settings of another node (${node})`,
    summary: 'A rootless agent shows and changes only its own scheduler settings.',
    remedy: 'Run the command on that node.',
  },
  'pid-outside-cluster': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `no process ${pid}: the PID belongs to no node of this cluster`,
    summary: 'The PID is not in the PID range of any node.',
    remedy: 'List the processes with `krgps`.',
  },
  'pid-not-found-on-node': {
    kind: 'not-found',
    message: ({ pid, node }: { pid: number; node: string }) => `no process ${pid} on ${node}`,
    summary: 'The node that should run the process has no process with that PID.',
    remedy: 'List the processes with `krgps`.',
  },
  'krg-process-not-scheduled': {
    kind: 'not-found',
    message: ({ pid, node }: { pid: number; node: string }) =>
      `${pid} is part of krg on ${node} and never migrates`,
    summary: 'The scheduler ignores the processes of krg itself.',
    remedy: 'Choose a process that `krgps` lists.',
  },
  'target-in-use': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} accepts no guests while its owner needs the machine`,
    summary: 'The owner of the workstation is active, or has run `krgadm reclaim`.',
    remedy: 'Choose another node, or wait until `krgadm nodes` shows the node as plainly online.',
  },
  'guest-memory-cap': {
    kind: 'no-room',
    message: ({ node, available, needed }: { node: string; available: string; needed: string }) =>
      `the workstation ${node} has ${available} left for guests, and ${needed} are needed`,
    summary: 'The guests of the workstation would exceed their memory cap.',
    remedy: 'Choose another node, or raise `workstation.guest_memory_percent` there.',
  },
  'real-time-guest': {
    kind: 'no-room',
    message: () => 'a workstation accepts no guest that has or may take a real-time scheduling policy',
    summary: 'A real-time thread would escape the idle priority that guests have on a workstation.',
    remedy: 'Start the program without a real-time policy and after `ulimit -r 0`, or choose another node.',
  },
  'not-the-owner': {
    kind: 'not-permitted',
    message: ({ node }: { node: string }) => `only root and the owners of ${node} may reclaim the node`,
    summary: 'The user is not an owner of the workstation.',
    remedy: 'Ask the administrator to add you to `workstation.owners` in krg.toml.',
  },
  'reclaim-by-guest': {
    kind: 'not-permitted',
    message: ({ node }: { node: string }) => `a guest cannot reclaim ${node}`,
    summary: 'The command came from another node.',
    remedy: 'Log in on the workstation, and run `krgadm reclaim` there.',
  },
  'invalid-reclaim-duration': {
    kind: 'bad-input',
    message: ({ text }: { text: string }) => `invalid duration ${JSON.stringify(text)} for --for`,
    summary: 'The duration of a reclaim is not a duration of at most 30 days.',
    remedy: 'Give a duration of at most 30d, such as `--for 8h`.',
  },
  'drain-in-progress': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is already draining`,
    summary: 'Another command is draining the node.',
    remedy: 'Wait for the other command to finish.',
  },
  'bring-home-in-progress': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} is already bringing its processes home`,
    summary: "Another command is bringing the node's processes home.",
    remedy: 'Wait for the other command to finish.',
  },
  'invalid-power-action': {
    kind: 'bad-input',
    message: ({ action }: { action: string }) => `invalid power action ${JSON.stringify(action)}`,
    summary: 'The requested power action does not exist.',
    remedy: 'Use `poweroff` or `reboot`.',
  },
  'node-not-drained': {
    kind: 'busy',
    message: ({ node }: { node: string }) => `${node} cannot shut down because it has not been drained`,
    summary: 'A node must be drained before krg powers it off or reboots it.',
    remedy: 'Try again when `krgadm nodes` shows the node as online.',
  },
  'unsupported-init-system': {
    kind: 'failed',
    message: ({ name }: { name: string }) =>
      `krg cannot shut down the node: its init process (${name}) is neither its own systemd nor the init of a lab node`,
    summary: 'krg can power off and reboot only nodes that run systemd, and nodes of a lab.',
    remedy: 'Power off or reboot the node manually.',
  },
  'invalid-boot-image-spec': {
    kind: 'bad-input',
    message: ({ image }: { image: string }) =>
      `invalid boot image ${JSON.stringify(image)}: expected "HOST:PORT VERSION SHA256 BYTES BYTES"`,
    summary: 'The request to boot another image is malformed.',
    remedy: 'Update nodes with `krgadm netboot update`.',
  },
  'not-booted-from-image': {
    kind: 'not-found',
    message: ({ node }: { node: string }) => `${node} does not run from a boot image`,
    summary: 'Only a node that runs from an in-memory boot image can switch to another image.',
    remedy: 'Upgrade the installation of krg on that node instead.',
  },
  'boot-image-up-to-date': {
    kind: 'not-found',
    message: ({ node, version }: { node: string; version: string }) =>
      `${node} already runs boot image ${version}`,
    summary: 'The node already runs the requested version of the boot image.',
    remedy: 'Build a newer image with `krgadm image` first.',
  },
} satisfies RefusalDefinitions;
