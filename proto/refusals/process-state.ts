// Refusals about process state that prevents migration or checkpointing. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

/** Names the descriptor of a kernel object. An object that is only mapped has no descriptor. */
function descriptorSuffix(fd: number | undefined): string {
  return fd === undefined ? '' : ` (descriptor ${fd})`;
}

export const PROCESS_STATE_REFUSALS = {
  'directory-open': {
    kind: 'busy',
    message: ({ pid, fd, path }: { pid: number; fd: number; path: string }) =>
      `process ${pid} has the directory ${path} open (descriptor ${fd}), and a directory walk fails when ` +
      'a migration changes the device numbers',
    summary: 'The process has a directory open, and may be walking it.',
    remedy: 'Retry later, or use `migrate --force` if the program only keeps the directory open.',
  },
  'socket-just-opened': {
    kind: 'busy',
    message: () => 'the process tree opened a socket while the migration was being prepared',
    summary: 'A socket was opened between the preflight and the freeze.',
    remedy: 'Retry the migration.',
  },
  'descriptors-just-arrived': {
    kind: 'busy',
    message: () => 'a Unix socket of the process tree received descriptors or credentials during the dump',
    summary: 'Another process sent descriptors or credentials after the preflight. They cannot migrate.',
    remedy: 'Retry after the program has read the message.',
  },
  'socket-file-deleted': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the file of the Unix socket ${path} has been deleted or replaced`,
    summary: 'The restore of such a socket would rename and delete other files at its path.',
    remedy: 'Retry after the program has closed the socket.',
  },
  'file-just-replaced': {
    kind: 'busy',
    message: ({ path }: { path: string }) =>
      `${path} was replaced, renamed or deleted while the target was opening the program's files`,
    summary: 'The target may have opened another file than the one that the program uses.',
    remedy: 'Try again.',
  },
  'in-vfork': {
    kind: 'busy',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `${pid} (${comm}) was in vfork() at every attempt to freeze it`,
    summary: 'The process waits for a child to start a program.',
    remedy: 'Retry after the child has started its program.',
  },
  'forks-too-fast': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `the process tree of ${pid} (${comm}) creates processes faster than they can be frozen`,
    summary: 'New processes kept appearing outside the freezer.',
    remedy: 'Retry when the program forks less often.',
  },
  'freeze-timeout': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `${pid} (${comm}) or one of its descendants could not be frozen within 5 s`,
    summary: 'A process is in uninterruptible sleep, is still exiting, or gets no CPU time.',
    remedy: 'Retry later, and check with `ps` for a process that stays in state D.',
  },
  'pipe-in-packet-mode': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has a pipe in packet mode open (descriptor ${fd}), whose message boundaries would be lost`,
    summary: 'The process has a pipe open with `O_DIRECT`.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'too-many-pipes': {
    kind: 'cannot-move',
    message: ({ count, limit }: { count: number; limit: number }) =>
      `the process tree has ${count} pipes open for reading, and the limit is ${limit}`,
    summary: 'Too many pipes are open for reading.',
    remedy: 'Retry when the program has fewer pipes open.',
  },
  'sigtrap-pending': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has a pending SIGTRAP, and cannot be dumped until that signal is delivered`,
    summary: 'A SIGTRAP is pending, usually because the process blocks the signal or is stopped.',
    remedy: 'Retry after the program handles the signal.',
  },
  'resource-limit-reached': {
    kind: 'cannot-move',
    message: ({ pid, limit }: { pid: number; limit: string }) =>
      `process ${pid} has nearly reached its limit on ${limit}, and a migration needs a little more`,
    summary: 'The process has nearly reached its limit on open files or address space.',
    remedy: 'Raise the limit with `prlimit`, or retry later.',
  },
  'shared-address-space': {
    kind: 'cannot-move',
    message: () => 'two processes of the tree share one address space (CLONE_VM) without being threads',
    summary: 'Two processes share one address space.',
    remedy: 'Retry after one of the processes has exited.',
  },
  'uses-protection-keys': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} guards memory with a protection key, which a migration would remove`,
    summary: 'The process guards data with a memory protection key.',
    remedy: 'Run the program on this node, or use `migrate --force` if the program can do without the key.',
  },
  'uses-mseal': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has sealed memory with mseal, and a migration would remove the seal`,
    summary: 'The process has sealed memory against changes.',
    remedy: 'Run the program on this node.',
  },
  'uses-mlockall': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has called mlockall, and memory that it allocates after a migration would not be locked`,
    summary: 'The process has locked all its memory with mlockall.',
    remedy: 'Run the program on this node, or use `migrate --force` if new memory may be swapped out.',
  },
  'uses-mlock-onfault': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has locked memory with MLOCK_ONFAULT, and a migration would allocate all of that memory`,
    summary: 'The process locks the pages of a range only as it touches them.',
    remedy: 'Run the program on this node, or use `migrate --force` to lock the whole range.',
  },
  'uses-numa-policy': {
    kind: 'cannot-move',
    message: ({ pid, policy }: { pid: number; policy: string }) =>
      `process ${pid} has the NUMA memory policy ${policy}, which applies only to this machine`,
    summary: 'The process has a NUMA memory policy, as from numactl.',
    remedy: 'Start the program without numactl, or use `migrate --force` to drop the policy.',
  },
  'program-is-32-bit': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `process ${pid} (${comm}) is a 32-bit program, and only 64-bit programs can leave their home node`,
    summary: 'The process is a 32-bit program.',
    remedy: 'Use a 64-bit build, or start the program on the target with `krgrun --node`.',
  },
  'main-thread-exited': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `the main thread of process ${pid} (${comm}) has exited while other threads run, ` +
      'and a process cannot be restored without its main thread',
    summary: 'The main thread has exited, and other threads are still running.',
    remedy: 'Let the program finish on this node, or make its main thread wait for the others.',
  },
  'address-space-too-large': {
    kind: 'cannot-move',
    message: ({ pid, tib }: { pid: number; tib: number }) =>
      `process ${pid} has reserved ${tib} TiB of writable memory, which is more than can be restored`,
    summary: 'The process has reserved 8 TiB or more of writable memory, as sanitizers do.',
    remedy: 'Run the program on this node, or build it without AddressSanitizer.',
  },
  'kernel-file-open': {
    kind: 'cannot-move',
    message: ({ pid, fd, path }: { pid: number; fd: number; path: string }) =>
      `process ${pid} has ${path} open (descriptor ${fd}), which describes a cgroup or process of this node`,
    summary: 'The process has a cgroup file, /proc/PID/mem, or the /proc file of an outside process open.',
    remedy: 'Retry after the program closes the file. For Go programs, set GODEBUG=containermaxprocs=0.',
  },
  'inotify-watch-unsupported': {
    kind: 'cannot-move',
    message: ({ pid, fd, type, path }: { pid: number; fd: number; type: string; path: string }) =>
      `process ${pid} has an inotify watch (descriptor ${fd}) on the ${type} file system at ${path}, ` +
      'where a watched file cannot be found again',
    summary: 'The process watches a file on an overlay or kernel file system.',
    remedy: 'Retry after the program removes the watch.',
  },
  'watched-file-unreachable': {
    kind: 'cannot-move',
    message: ({ pid, fd, inode }: { pid: number; fd: number; inode: number }) =>
      `process ${pid} has an inotify watch (descriptor ${fd}) on a file (inode ${inode}) ` +
      'that is deleted, is a symbolic link, or has no known path that the user may follow',
    summary: 'The process watches a file that cannot be found by a path.',
    remedy: 'Restore the access to the directory, or retry after the program removes the watch.',
  },
  'too-many-watched-file-systems': {
    kind: 'cannot-move',
    message: ({ pid, fd, limit }: { pid: number; fd: number; limit: number }) =>
      `process ${pid} has inotify watches (descriptor ${fd}) on more than ${limit} file systems`,
    summary: 'The process watches files on too many file systems.',
    remedy: 'Retry after the program removes some watches.',
  },
  'directory-walk': {
    kind: 'busy',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} appears to be copying or comparing directories, which fails when a migration ` +
      'changes the device numbers',
    summary: 'The process remembers the device numbers of two directories, as `cp -r` does.',
    remedy: 'Retry later, or use `migrate --force` if the program does nothing of the kind.',
  },
  'connection-error-unread': {
    kind: 'busy',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has not read the error of a failed connection (descriptor ${fd}), and would see the end of the data instead`,
    summary: 'A connection was reset or refused, and the program has not noticed yet.',
    remedy: 'Retry later, or use `migrate --force` if the program no longer needs the connection.',
  },
  'tmpfile-not-linked': {
    kind: 'busy',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has a file from O_TMPFILE (descriptor ${fd}), and could not give the file a name after a migration`,
    summary: 'The process has an unnamed file that it probably intends to link.',
    remedy: 'Retry later, or use `migrate --force` if the file holds only temporary data.',
  },
  'uses-dnotify': {
    kind: 'cannot-move',
    message: ({ pid, fd, path }: { pid: number; fd: number; path: string }) =>
      `process ${pid} watches ${path} (descriptor ${fd}) with F_NOTIFY, which CRIU cannot dump`,
    summary: 'The process watches a directory with dnotify (`F_NOTIFY`).',
    remedy: 'Retry after the program closes the directory.',
  },
  'uses-io-uring': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses io_uring${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses io_uring.',
    remedy: 'Start the program with `krgrun --no-io-uring`.',
  },
  'uses-perf-event': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses a perf event${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses a perf event.',
    remedy: 'Retry after the measurement ends.',
  },
  'uses-userfaultfd': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses a userfaultfd${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses a userfaultfd.',
    remedy: 'Run the program on this node.',
  },
  'uses-fanotify': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses fanotify${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses fanotify.',
    remedy: 'Run the program on this node.',
  },
  'uses-bpf': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses a BPF object${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses a BPF object.',
    remedy: 'Run the program on this node.',
  },
  'uses-kvm': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses a KVM virtual machine${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses a KVM virtual machine.',
    remedy: "Use the hypervisor's own live migration.",
  },
  'uses-seccomp-notify': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd?: number }) =>
      `process ${pid} uses a seccomp notification listener${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses a seccomp notification listener.',
    remedy: 'Run the program on this node.',
  },
  'uses-posix-message-queue': {
    kind: 'cannot-move',
    message: ({ pid, name, fd }: { pid: number; name: string; fd: number }) =>
      `process ${pid} has the POSIX message queue ${name} open (descriptor ${fd}), which exists only on this node`,
    summary: 'The process has a POSIX message queue open.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'pidfd-of-other-process': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has a pidfd open (descriptor ${fd}) for a process that would stay on this node`,
    summary: 'A pidfd refers to a process outside the tree.',
    remedy: 'Migrate a common ancestor, or retry after the program closes the descriptor.',
  },
  'unsupported-kernel-object': {
    kind: 'cannot-move',
    message: ({ pid, link, fd }: { pid: number; link: string; fd?: number }) =>
      `process ${pid} uses ${link}${descriptorSuffix(fd)}, which CRIU cannot dump`,
    summary: 'The process uses a kernel object that CRIU cannot dump.',
    remedy: 'Run the program on this node.',
  },
  'holds-file-lock': {
    kind: 'cannot-move',
    message: ({ pid, lock, path, fd }: { pid: number; lock: string; path: string; fd: number }) =>
      `process ${pid} holds a ${lock} lock on ${path} (descriptor ${fd}) that another node would not see`,
    summary: 'The process holds a file lock that cannot migrate.',
    remedy: 'Retry after the program releases the lock.',
  },
  'too-many-shared-descriptors': {
    kind: 'cannot-move',
    message: ({ count, limit }: { count: number; limit: number }) =>
      `the process tree shares ${count} descriptors with other processes, and the limit is ${limit}`,
    summary: 'Too many descriptors are shared with other processes.',
    remedy: 'Close inherited descriptors that the program does not need.',
  },
  'multiple-terminals': {
    kind: 'cannot-move',
    message: ({ path, otherPath }: { path: string; otherPath: string }) =>
      `the process tree has both ${path} and ${otherPath} open, but only one terminal can be forwarded`,
    summary: 'More than one external terminal is open.',
    remedy: 'Retry after the program closes one terminal.',
  },
  'listener-used-by-peer': {
    kind: 'cannot-move',
    message: ({ path, pid, fd }: { path: string; pid: number; fd: number }) =>
      `the process tree listens on the Unix socket ${path}, which the local peer of process ${pid} (descriptor ${fd}) may need`,
    summary: 'A connected local process may need a Unix listener of the tree.',
    remedy: 'Migrate a common ancestor of both processes.',
  },
  'named-pipe-open': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has the named pipe ${path} open (descriptor ${fd}), which works only on the home node`,
    summary: 'The process has opened a named pipe since its first migration.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'shared-read-write-pipe': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has ${path} open for both reading and writing (descriptor ${fd}) and shares it with a process outside the tree`,
    summary: 'A read-write pipe is shared with another process.',
    remedy: 'Migrate a common ancestor of both processes.',
  },
  'socket-not-migratable': {
    kind: 'cannot-move',
    message: ({ pid, socket, fd }: { pid: number; socket: string; fd: number }) =>
      `process ${pid} has ${socket} open (descriptor ${fd}), which cannot migrate`,
    summary: 'An open socket is bound to this node.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'shared-socket': {
    kind: 'cannot-move',
    message: ({ pid, socket, fd }: { pid: number; socket: string; fd: number }) =>
      `process ${pid} shares ${socket} (descriptor ${fd}) with a process outside the tree`,
    summary: 'A network socket, or one end of a non-blocking socket pair, is shared with another process.',
    remedy: 'Migrate a common ancestor of both processes.',
  },
  'shared-kernel-object': {
    kind: 'cannot-move',
    message: ({ pid, object, fd }: { pid: number; object: string; fd: number }) =>
      `process ${pid} shares ${object} (descriptor ${fd}) with a process outside the tree`,
    summary: 'An eventfd, timerfd, inotify instance or pty master is shared with another process.',
    remedy: 'Migrate a common ancestor of both processes, or close the descriptor if it is unused.',
  },
  'unknown-socket': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has a socket open (descriptor ${fd}) that is unconnected or of an unsupported type`,
    summary: 'A socket is unconnected or of an unsupported type.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'connect-in-progress': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has a TCP socket (descriptor ${fd}) whose connection is not established yet`,
    summary: 'A TCP socket waits for its peer to answer the connection request.',
    remedy: 'Retry after the connection is established or has failed.',
  },
  'connection-not-accepted': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} has a Unix socket (descriptor ${fd}) with a connection that is not accepted yet`,
    summary: 'A Unix socket connection waits to be accepted.',
    remedy: 'Retry after the server accepts the connection.',
  },
  'socket-queue-not-empty': {
    kind: 'cannot-move',
    message: ({ pid, fd, contents }: { pid: number; fd: number; contents: string }) =>
      `process ${pid} has a socket (descriptor ${fd}) that holds ${contents}, which cannot migrate`,
    summary: 'A socket holds data that cannot migrate.',
    remedy: 'Retry after the program reads or sends the data.',
  },
  'external-packet-socket': {
    kind: 'cannot-move',
    message: ({ pid, socket, fd }: { pid: number; socket: string; fd: number }) =>
      `process ${pid} has ${socket} (descriptor ${fd}) connected to a process outside the tree, and only stream sockets can be forwarded`,
    summary: 'A Unix datagram or seqpacket socket leads outside the tree.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'terminal-hung-up': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has the terminal ${path} open (descriptor ${fd}), whose master side is closed`,
    summary: 'An open terminal has been hung up.',
    remedy: 'Start the program with its standard streams redirected, for example with `nohup`.',
  },
  'terminal-not-migratable': {
    kind: 'cannot-move',
    message: ({ pid, fd, state }: { pid: number; fd: number; state: string }) =>
      `process ${pid} has a pseudoterminal (descriptor ${fd}) with ${state}, which cannot migrate`,
    summary: "The tree's own pseudoterminal has much unread data, or a closed slave.",
    remedy: 'Retry after the program reads the data or closes the descriptor.',
  },
  'device-open': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has the device ${path} open (descriptor ${fd}), which belongs to this node`,
    summary: 'A device is open.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'namespace-open': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has the namespace ${path} open (descriptor ${fd}), which exists only on this node`,
    summary: 'A namespace descriptor is open.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'file-from-other-mount-namespace': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has ${path} open (descriptor ${fd}) from another mount namespace`,
    summary: 'A file was opened in another mount namespace.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'directory-from-other-mount-namespace': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the working directory ${path} belongs to another mount namespace, or to a detached mount`,
    summary: "The working directory's path leads to another directory.",
    remedy: 'Change to another directory, and start the program again.',
  },
  'mapping-from-other-mount-namespace': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `${path} is mapped from another mount namespace, or from a detached mount`,
    summary: "A mapped file's path leads to another file.",
    remedy: 'Retry after the program unmaps the file.',
  },
  'restricted-read-write-file': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has ${path} open for both reading and writing (descriptor ${fd}), but its user may not reopen the file`,
    summary: 'A read-write file cannot be reopened by the user.',
    remedy: 'Give the user access to the file.',
  },
  'shared-file-needs-homefs': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} shares the offset of ${path} (descriptor ${fd}) with other processes, which needs the file server of its own home node`,
    summary: 'A process with `--node-files`, or the child of a remote process, shares a file offset.',
    remedy: 'Open the file in append mode (`>>`), or separately in each process.',
  },
  'shared-file-holder-exited': {
    kind: 'cannot-move',
    message: ({ pid, path }: { pid: number; path: string }) =>
      `the process that kept the shared offset of ${path} for process ${pid} has exited`,
    summary: "The deputy or helper that held a shared file's offset has exited.",
    remedy: 'Let the processes finish where they are, or close the file.',
  },
  'memory-maps-unreadable': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `the memory mappings of the process tree of ${pid} could not be read`,
    summary: 'Reading the memory mappings timed out or failed.',
    remedy: 'Check whether a process is blocked on a file system, then retry.',
  },
  'device-mapped': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the process tree maps memory of the device ${path}, which belongs to this node`,
    summary: 'Device memory is mapped.',
    remedy: 'Run the program on this node.',
  },
  'inherited-epoll': {
    kind: 'cannot-move',
    message: ({ pid, fd }: { pid: number; fd: number }) =>
      `process ${pid} inherited an epoll instance (descriptor ${fd}) that watches files the process does not have open`,
    summary: 'An inherited epoll instance watches files that are not open.',
    remedy: 'Close the descriptor before starting the program.',
  },
  'child-is-remote': {
    kind: 'cannot-move',
    message: ({ pid, comm, node }: { pid: number; comm: string; node: string }) =>
      `child ${pid} (${comm}) has migrated separately and now runs on ${node}`,
    summary: 'A child has migrated separately.',
    remedy: 'Retry after the child exits.',
  },
  'job-queued': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} is waiting in the queue of its home node`,
    summary: 'The process or a descendant is a `krgrun --queue` command that has not started yet.',
    remedy: 'Retry after the queued commands have started.',
  },
  'kernel-thread': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} is a kernel thread`,
    summary: 'The process is a kernel thread.',
    remedy: 'Choose a user-space process.',
  },
  'started-before-krg': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} was started before krg or in a fork storm, so its PID is not unique in the cluster`,
    summary: 'The PID is not unique in the cluster.',
    remedy: 'Restart the program while krgd is running.',
  },
  'process-is-agent': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} is the krg agent`,
    summary: 'The process is krgd.',
    remedy: 'Choose another process.',
  },
  'zombie-process': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} has exited, and its parent has not reaped it`,
    summary: 'The process is a zombie.',
    remedy: 'Retry after the parent reaps the process.',
  },
  'zombie-dumped-core': {
    kind: 'cannot-move',
    message: ({ pid, child }: { pid: number; child: number }) =>
      `process ${pid} has not reaped its child ${child}, whose status says that it dumped core`,
    summary: 'A child has dumped core and has not been reaped. That status cannot be restored.',
    remedy: 'Retry after the parent reaps the child.',
  },
  'locked-by-user': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} is locked to its node by its user`,
    advice: ({ pid }: { pid: number }) => `Run \`krgcapset --unlock --pid ${pid}\`.`,
    summary: 'The user locked the process to its node.',
    remedy: 'Run `krgcapset --unlock --pid PID`.',
  },
  'exited-during-preflight': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} exited while it was being inspected`,
    summary: 'The process exited during the preflight check.',
    remedy: 'Check the PID with `krgps`.',
  },
  'being-traced': {
    kind: 'cannot-move',
    message: ({ pid, tracer, comm }: { pid: number; tracer: number; comm: string }) =>
      `process ${pid} is being traced by ${tracer} (${comm})`,
    summary: 'A debugger or tracer is attached.',
    remedy: 'Detach the tracer.',
  },
  'seccomp-strict': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} runs in seccomp strict mode, which would kill its deputy`,
    summary: 'The process runs in seccomp strict mode.',
    remedy: 'Run the program on this node.',
  },
  'seccomp-filter': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has its own seccomp filter, which could kill its deputy`,
    summary: 'The process has its own seccomp filter.',
    remedy: 'Start the program without the filter.',
  },
  'uses-chroot': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} runs in a chroot`,
    summary: 'The process has a different root directory.',
    remedy: 'Start the program outside the chroot.',
  },
  'private-namespace': {
    kind: 'cannot-move',
    message: ({ pid, namespace }: { pid: number; namespace: string }) =>
      `process ${pid} runs in its own ${namespace} namespace`,
    summary: 'The process has its own namespace.',
    remedy: 'Start the program outside the container or sandbox.',
  },
  'mixed-ipc-namespaces': {
    kind: 'cannot-move',
    message: () => 'the processes of the tree are in different IPC namespaces',
    summary: 'The tree spans several IPC namespaces.',
    remedy: 'Start the whole tree with one `krgrun --ipc`.',
  },
  'ipc-namespace-needs-root': {
    kind: 'cannot-move',
    message: () =>
      'the process tree has its own IPC namespace, which migrates only with programs run by root',
    summary: 'A non-root tree has its own IPC namespace.',
    remedy: 'Run the program as root, or without its own IPC namespace.',
  },
  'uses-sysv-ipc': {
    kind: 'cannot-move',
    message: ({ object }: { object: string }) =>
      `the process tree uses ${object} in the IPC namespace that the whole node shares`,
    summary: "The tree uses the node's System V IPC.",
    remedy: 'Start the program with `krgrun --ipc`.',
  },
  'may-use-semaphore': {
    kind: 'cannot-move',
    message: ({ pid, id }: { pid: number; id: string }) =>
      `process ${pid} can use System V semaphores, and its user's set ${id}, which exists only on this node, ` +
      'has changed since the process started',
    summary: "The program can use System V semaphores, and one of its user's sets is active.",
    remedy:
      'Run the program on this node. If `ipcs -s` lists a set that nobody needs, remove the set with `ipcrm`.',
  },
  'shared-ipc-namespace': {
    kind: 'cannot-move',
    message: ({ other, comm }: { other: number; comm: string }) =>
      `the process tree shares its IPC namespace with ${other} (${comm}), which is outside the tree`,
    summary: 'The IPC namespace is shared with another process.',
    remedy: 'Migrate a common ancestor of both processes.',
  },
  'traces-other-process': {
    kind: 'cannot-move',
    message: ({ other, comm }: { other: number; comm: string }) =>
      `the process tree traces ${other} (${comm}), which is outside the tree`,
    summary: 'The tree traces another process.',
    remedy: 'Stop tracing first.',
  },
  'shared-memory': {
    kind: 'cannot-move',
    message: ({ path, other, comm }: { path: string; other: number; comm: string }) =>
      `the process tree shares writable memory (${path}) with ${other} (${comm}), which is outside the tree`,
    summary: 'Writable memory is shared with another process.',
    remedy: 'Migrate a common ancestor of both processes.',
  },
  'shared-unlinked-file': {
    kind: 'cannot-move',
    message: ({
      pid,
      path,
      fd,
      other,
      comm,
    }: {
      pid: number;
      path: string;
      fd: number;
      other: number;
      comm: string;
    }) =>
      `process ${pid} shares the unlinked file ${path} (descriptor ${fd}) with ${other} (${comm}), which is outside the tree`,
    summary: 'An unlinked file is shared with another process.',
    remedy: 'Migrate a common ancestor of both processes.',
  },
  'pty-master-in-later-process': {
    kind: 'cannot-move',
    message: ({ pid, index, holder }: { pid: number; index: number; holder: number }) =>
      `process ${pid} leads the session on /dev/pts/${index}, but only process ${holder} has the master open, and CRIU cannot restore that order`,
    summary: 'A session leader precedes the holder of its pty master.',
    remedy: 'Run the program on this node.',
  },
  'pty-used-outside': {
    kind: 'cannot-move',
    message: ({ pid, index, other, comm }: { pid: number; index: number; other: number; comm: string }) =>
      `process ${pid} has the master of /dev/pts/${index}, and process ${other} (${comm}) outside the tree uses that terminal`,
    summary: 'A process outside the tree uses a pty whose master is in the tree, and would get a hangup.',
    remedy:
      'Migrate a common ancestor of both processes, or wait until the other process closes the terminal.',
  },
  'pty-numbers-too-far-apart': {
    kind: 'cannot-move',
    message: ({
      pid,
      index,
      otherIndex,
      limit,
    }: {
      pid: number;
      index: number;
      otherIndex: number;
      limit: number;
    }) =>
      `process ${pid} owns /dev/pts/${index} and /dev/pts/${otherIndex}, and CRIU cannot restore terminals whose numbers are more than ${limit} apart`,
    summary: 'The numbers of two owned terminals are too far apart.',
    remedy: 'Retry after the program closes one terminal.',
  },
  'nested-overlay-file': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the mapped file ${path} is on a nested overlay file system, where CRIU cannot find it`,
    summary: 'A mapped file is on a nested overlay file system.',
    remedy: 'Copy the file to another file system and restart the program.',
  },
  'deleted-file-unreadable': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the deleted file ${path} is still in use, but the program's user may not read it`,
    summary: 'A deleted file is not readable by the user.',
    remedy: 'Retry after the program closes the file.',
  },
  'deleted-file-has-other-link': {
    kind: 'cannot-move',
    message: ({ pid, path, fd }: { pid: number; path: string; fd: number }) =>
      `process ${pid} has ${path} open (descriptor ${fd}), which was unlinked but still has another hard link`,
    summary: 'An open file was unlinked but has another hard link.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'working-directory-deleted': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the working directory ${path} has been deleted, and after a restore ".." would lead to another directory`,
    summary: 'The working directory has been deleted.',
    remedy: 'Retry after the program changes to another directory.',
  },
  'deleted-file-too-large': {
    kind: 'cannot-move',
    message: ({
      pid,
      path,
      fd,
      sizeMiB,
      limitMiB,
    }: {
      pid: number;
      path: string;
      fd: number;
      sizeMiB: number;
      limitMiB: number;
    }) =>
      `process ${pid} has the deleted file ${path} open (descriptor ${fd}), which brings the tree's deleted files to ${sizeMiB} MiB, and the limit is ${limitMiB} MiB`,
    summary: 'The open deleted files are too large to copy.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'unread-inotify-events': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has unread inotify events, which a dump would lose`,
    summary: 'Unread inotify events would be lost.',
    remedy: 'Retry after the program reads the events.',
  },
  'mixed-credentials': {
    kind: 'cannot-move',
    message: () => 'the process tree runs with the credentials of several users or groups',
    summary: 'The tree has mixed credentials, as setuid programs do.',
    remedy: 'Retry after the processes with other credentials exit.',
  },
  'too-many-groups': {
    kind: 'cannot-move',
    message: ({ pid, count, limit }: { pid: number; count: number; limit: number }) =>
      `process ${pid} has ${count} supplementary groups, and the limit is ${limit} groups or 4 KiB of GIDs as text`,
    summary: 'The list of supplementary groups is too long to be dumped.',
    remedy: 'Let the program finish on this node, or start it with fewer groups.',
  },
  'elevated-program': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has become root after a user started it or its ancestor, and may hold that user's descriptors`,
    summary: "A user's process has become root, as through sudo.",
    remedy: "Start the program with `sudo krgrun`, and name the command's PID instead of sudo's.",
  },
  'no-longer-automatic': {
    kind: 'cannot-move',
    message: ({ pid, reason }: { pid: number; reason: string }) =>
      `process ${pid} may no longer migrate automatically: ${reason}`,
    summary: 'A process has changed since krg chose it for a migration, for example through sudo.',
    remedy: 'Start the program with `krgrun` as its final user, or migrate the program with `migrate`.',
  },
  'setuid-program': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `process ${pid} (${comm}) has memory that its user may not read: root started the program, or the program is setuid, setgid, unreadable or has file capabilities`,
    summary:
      'The kernel hides the memory of a process from its user, as for a setuid program or an sshd session.',
    remedy: 'Retry after the program exits, or start the program outside the process tree.',
  },
  'non-dumpable': {
    kind: 'cannot-move',
    message: ({ pid, comm }: { pid: number; comm: string }) =>
      `process ${pid} (${comm}) has made itself non-dumpable, so CRIU may not read its memory`,
    summary: 'The process has called `prctl(PR_SET_DUMPABLE, 0)`, as `ssh-agent` does.',
    remedy: 'Let the program finish, or start it on the other node with `krgrun --node`.',
  },
  'extra-linux-capabilities': {
    kind: 'cannot-move',
    message: () => 'the process tree has Linux capabilities that its user does not have',
    summary: 'A process has extra Linux capabilities.',
    remedy: 'Start the program without the capabilities.',
  },
  'root-lacks-capabilities': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `process ${pid} has UID 0 without root's file capabilities, but a restore would reopen its files with them`,
    summary: "A process with UID 0 has dropped some of root's file capabilities.",
    remedy: 'Run the program as an ordinary user.',
  },
  'securebits-unverifiable': {
    kind: 'cannot-move',
    message: () => 'the process has securebits set, which krg cannot preserve',
    summary: 'The process has securebits, which krg can neither verify for a launch nor restore for a user.',
    remedy: 'Start the program without securebits.',
  },
  'inspection-failed': {
    kind: 'cannot-move',
    message: ({ error }: { error: string }) =>
      `the files of the process tree could not be inspected: ${error}`,
    summary: 'Inspecting the files of the tree failed.',
    remedy: 'Check that the file systems respond, then retry.',
  },
  'too-many-descriptors': {
    kind: 'cannot-move',
    message: ({ limit }: { limit: number }) => `the process tree has more than ${limit} descriptors open`,
    summary: 'Too many descriptors are open.',
    remedy: 'Retry when the program has fewer files open.',
  },
  'kernel-table-too-large': {
    kind: 'cannot-move',
    message: ({ path, mib }: { path: string; mib: number }) =>
      `the process tree cannot be checked, because ${path} has more than ${mib} MiB`,
    summary: 'The node has too many raw, ping, packet or netlink sockets, or its mount paths are too long.',
    remedy: 'Find the sockets with ss, or the mounts with findmnt, and retry after they are gone.',
  },
  'too-much-to-inspect': {
    kind: 'cannot-move',
    message: () =>
      'the process tree cannot be checked, because too many files, mappings or sockets are open on its node',
    summary:
      "The user's processes have too many open files or mappings, or the node has too many Unix sockets.",
    remedy: 'Find their holders with lsof, and retry after the holders have closed them.',
  },
  'other-process-unreadable': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `krg could not read the mappings or descriptors of this user's process ${pid}, which may share resources with the tree`,
    summary: "A read of the mappings or descriptors of the same user's other processes timed out or failed.",
    remedy: 'Check whether a process of this user is blocked on a file system, and retry after 10 s.',
  },
  'tree-too-large': {
    kind: 'cannot-move',
    message: ({ limit }: { limit: string }) =>
      `the process tree is too large: checking the tree would take more than ${limit}`,
    summary: 'The check of a tree with very many processes, threads or mappings exceeded its time or memory.',
    remedy: 'Migrate the subtrees separately, or retry when the tree is smaller or the node is less busy.',
  },
  'stalled-in-execve': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `krg cannot inspect this user's process ${pid}, because the process has stalled inside execve or close`,
    summary:
      'A process of the same user is or was just blocked in execve or close, and may share resources with the tree.',
    remedy: 'Check for a file system that does not respond. Retry 15 s after the process has continued.',
  },
  'file-system-timeout': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) => `the file system of ${path} does not respond`,
    summary: 'A file system does not respond.',
    remedy: 'Check the mount and its server, then retry.',
  },
  'file-query-timeout': {
    kind: 'failed',
    message: () => 'a file system that the process uses does not respond',
    summary: 'A query about the files or memory of a process timed out.',
    remedy: 'Check the mounts and their servers, then retry.',
  },
  'file-stat-failed': {
    kind: 'cannot-move',
    message: ({ path, error }: { path: string; error: string }) =>
      `the open file ${path} could not be inspected (${error})`,
    summary: 'An open file could not be inspected.',
    remedy: 'Check the mount and the permissions of the file.',
  },
  'shared-mapped-file': {
    kind: 'cannot-move',
    message: ({ other, path }: { other: number; path: string }) =>
      `process ${other} also holds a lock on ${path}, which the process tree has mapped as shared memory`,
    summary: 'Another process has locked a file that the process has mapped writable.',
    remedy: 'Retry after the other process closes the file.',
  },
  'writeback-failed': {
    kind: 'cannot-move',
    message: ({ path }: { path: string }) =>
      `the changes to the mapped file ${path} could not be written on the home node`,
    summary: 'The home node could not store the changed pages of a mapped file.',
    remedy:
      'Check the free space and quota at home. Retry after the program has closed the file, or has synced it successfully.',
  },
  'cgroup-frozen': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) =>
      `the cgroup of process ${pid} was frozen by another tool, such as \`systemctl freeze\``,
    summary: 'Another tool froze the cgroup.',
    remedy: 'Thaw the cgroup first.',
  },
  'process-not-on-node': {
    kind: 'not-found',
    message: ({ pid, node }: { pid: number; node: string }) => `there is no process ${pid} on ${node}`,
    summary: 'The process does not exist on the node.',
    remedy: 'Check the PID with `krgps`.',
  },
  'post-copy-in-progress': {
    kind: 'busy',
    message: ({ status }: { status: string }) => `the previous migration is not complete: ${status}`,
    summary: 'Post-copy of the previous migration is still running.',
    remedy: 'Retry after the memory has arrived.',
  },
  'restore-in-progress': {
    kind: 'busy',
    message: () => 'the previous migration is still resuming the threads',
    summary: 'The restore of the previous migration is still running.',
    remedy: 'Retry in a moment.',
  },
  'has-window': {
    kind: 'cannot-move',
    message: () => 'the process tree has a window on a display, so it does not migrate automatically',
    summary: 'Graphical programs do not migrate automatically.',
    remedy: 'Use `migrate` to migrate the process manually.',
  },
  'interactive-terminal': {
    kind: 'cannot-move',
    message: () =>
      'the process tree reads its terminal in raw mode, as editors do, so it does not migrate automatically',
    summary: 'Interactive programs do not migrate automatically.',
    remedy: 'Use `migrate` to migrate the process manually.',
  },
  'memory-incomplete': {
    kind: 'cannot-move',
    message: ({ status }: { status: string }) => `a dump would lack memory pages: ${status}`,
    summary: 'Some memory has not arrived from the previous node.',
    remedy: 'Retry after the memory has arrived.',
  },
  'migrates-with-parent': {
    kind: 'cannot-move',
    message: ({ parent, comm }: { parent: number; comm: string }) =>
      `the process migrates automatically only together with its ancestor ${parent} (${comm}), which could not follow it`,
    summary: 'The process was started by a guest and stays with it.',
    remedy: 'Use `migrate` to migrate the process manually.',
  },
  'part-of-job': {
    kind: 'cannot-move',
    message: ({ root, comm }: { root: number; comm: string }) =>
      `the process is checkpointed as part of the job ${root} (${comm}) and migrates only with that job`,
    advice: ({ root }: { root: number }) => `Migrate ${root} instead.`,
    summary: 'The process is part of a fault-tolerant job.',
    remedy: 'Migrate the root process of the job.',
  },
  'runs-at-file-server': {
    kind: 'cannot-move',
    message: () =>
      'the process was started on another node and has migrated to the node that holds its files',
    summary: "The home node cannot serve the process's open files.",
    remedy: 'Leave the process on this node.',
  },
  'not-tree-root': {
    kind: 'cannot-move',
    message: ({ pid }: { pid: number }) => `process ${pid} is not the root of its process tree`,
    summary: 'The process is not the root of a migrated tree.',
    remedy: 'Migrate the root process instead.',
  },
  'connected-to-local-process': {
    kind: 'cannot-move',
    message: ({ pid, node, fd }: { pid: number; node: string; fd: number }) =>
      `process ${pid} is connected to another program on ${node} (descriptor ${fd})`,
    summary: 'A guest is connected to another program on its node.',
    remedy: 'Retry after the program closes the descriptor.',
  },
  'process-exited': {
    kind: 'not-found',
    message: ({ pid }: { pid: number }) => `process ${pid} has exited`,
    summary: 'The process has exited.',
    remedy: 'Check the PID with `krgps`.',
  },
  'lock-cannot-migrate': {
    kind: 'cannot-move',
    message: ({ pid, path }: { pid: number; path: string }) =>
      `process ${pid} holds a lock on ${path} that cannot be transferred`,
    summary: 'A file lock cannot be transferred to the target.',
    remedy: 'Retry after the program releases the lock.',
  },
  'too-many-locked-files': {
    kind: 'cannot-move',
    message: ({ limit }: { limit: number }) =>
      `the process tree holds locks on more than ${limit} open files`,
    summary: 'Too many open files are locked.',
    remedy: 'Retry when the program holds fewer locks.',
  },
  'lock-table-too-long': {
    kind: 'cannot-move',
    message: () => 'the processes of this node hold too many file locks for the locks to be checked',
    summary: 'The node has too many file locks.',
    remedy: 'Find their holder with `lslocks`, and retry when the holder has released them.',
  },
  'lock-transfer-in-progress': {
    kind: 'busy',
    message: () => 'the file locks of the previous migration are still being transferred',
    summary: 'File locks are still being transferred.',
    remedy: 'Retry in a moment.',
  },
  'socket-transfer-failed': {
    kind: 'cannot-move',
    message: ({ error }: { error: string }) => `the sockets could not be transferred: ${error}`,
    summary: 'Transferring the sockets failed.',
    remedy: 'Retry, and check `krgadm log` if the failure persists.',
  },
  'too-many-pending-signals': {
    kind: 'cannot-move',
    message: ({ pid, comm, count, limit }: { pid: number; comm: string; count: number; limit: number }) =>
      `process ${pid} (${comm}) has ${count} pending signals, and at most ${limit} can be transferred`,
    summary: 'Too many signals are pending.',
    remedy: 'Retry after the program handles the signals.',
  },
} satisfies RefusalDefinitions;
