// The default values in krg.toml, the agent's configuration file, each with an explanation. This table feeds
// the schema (config.ts), the commented file that krgadm writes (template.ts) and `krgadm config show`. A
// suffix such as `_ms` or `_mib` gives the unit of a key.

interface Default<Value> {
  readonly value: Value;
  /** Shown to users after `default: `, so the text has no final period. */
  readonly reason: string;
}

const withReason = <const Value>(value: Value, reason: string): Default<Value> => ({ value, reason });

const DEFAULTS_TABLE = {
  node: {
    port: withReason(7700, 'TCP port of the agent; unassigned by IANA and below the ephemeral port range'),
  },
  paths: {
    run: withReason('/run/krg', 'directory for sockets; must be empty after a reboot'),
    state: withReason(
      '/run/krg/state',
      'directory for migration records; must survive a restart of the agent, but not a reboot',
    ),
    lib: withReason(
      '/var/lib/krg',
      'directory for persistent state, such as the roster and settings changed at run time',
    ),
  },
  access: {
    users: withReason(
      ['@krg'],
      'who may use krg on this node, such as ["alice", "@staff"]; "*" is everybody, and root always may',
    ),
    mapped_users: withReason(
      [] as string[],
      'the users of other nodes who may start programs here under unused IDs if their own UID belongs to somebody else here; nobody by default',
    ),
  },
  criu: {
    command: withReason(
      '/opt/krg/criu/criu',
      'the CRIU that krgadm install provides, because most distributions ship a version that is too old',
    ),
    allow_untested: withReason(
      false,
      "whether to use a CRIU outside the tested versions, with which krg's workarounds may fail silently",
    ),
  },
  balance: {
    enabled: withReason(true, 'whether processes with the CAN_MIGRATE capability migrate automatically'),
    nbmin: withReason(1, 'number of nodes that must have been seen before automatic migration starts'),
    // In a simulation of 100 nodes, an interval of 1 s gave a mean slowdown (elapsed time divided by the time
    // on an idle CPU) one seventh higher than an interval of 200 ms. An interval of 100 ms gave a slowdown
    // one tenth lower than 200 ms did, but its CPU cost to the agent was not measured.
    interval_ms: withReason(
      250,
      'how often the scheduler samples processes while any process waits for a CPU; otherwise once a second',
    ),
    policy: withReason(
      'balance',
      'scheduling policy: "balance" uses all metrics, "mosix" imitates Kerrighed, and "round-robin" and "none" are baselines for comparison',
    ),
    start_at_home: withReason(
      [
        'make',
        'gmake',
        'ninja',
        'samu',
        'cmake',
        'parallel',
        'xargs',
        'mpirun',
        'mpiexec',
        'nohup',
        'timeout',
        'time',
        'nice',
        'env',
        'setsid',
        'script',
        'strace',
        'gdb',
        'watch',
        'ps',
        'pgrep',
        'pkill',
        'pstree',
        'top',
        'htop',
        'df',
        'ip',
        'systemctl',
        'systemd-run',
        'service',
        'apt',
        'apt-get',
        'dpkg',
        'docker',
        'podman',
        'ssh',
        'sshd',
        'tmux',
        'screen',
      ],
      'programs that start on another node only on request: launchers, which krg cannot recognize before their first run, and programs that act on their own machine',
    ),
    interactive: withReason(
      'auto',
      'whether a person works at this machine, which makes the scheduler avoid it; "auto" detects recent terminal input',
    ),
    interactive_factor: withReason(
      1.5,
      'load multiplier for an interactive node; the default makes the node the last choice without excluding it',
    ),
    fair_share_half_life_s: withReason(
      3600,
      "time after which a user's CPU use counts half for the order of queued jobs",
    ),
    max_guests: withReason(
      65_536,
      'maximum number of guests on this node; with the default, memory runs out first',
    ),
  },
  workstation: {
    owner_policy: withReason(
      'share',
      '"share" treats guests like local processes, "yield" gives guests idle priority and a memory cap, and "leave" also sends guests away while the owner is active',
    ),
    owners: withReason(
      [],
      'who may run krgadm reclaim on this node, such as ["alice", "@staff"]; root always may',
    ),
    guest_memory_percent: withReason(
      50,
      'share of memory above which the guests of a workstation must leave; the rest stays free for the owner',
    ),
    idle_time_s: withReason(
      900,
      'time without activity before a workstation accepts guests again; outlasts a short break',
    ),
    busy_cpus: withReason(
      0.5,
      "number of CPUs that local processes must use for 10 s to count as the owner's activity; above the load of an idle desktop",
    ),
  },
  resources: {
    labels: withReason([], 'names by which krgrun --label selects this node, such as ["avx512", "office"]'),
    gpus: withReason(
      'auto',
      'the GPUs for krgrun --gpus, such as ["/dev/nvidia0"]; "auto" detects NVIDIA and AMD GPUs. Processes that start on a node with a GPU stay there unless they opt out',
    ),
    gpu_library_dirs: withReason(
      ['/usr/lib/x86_64-linux-gnu', '/usr/lib/x86_64-linux-gnu/nvidia/current', '/usr/lib64', '/usr/lib'],
      "where to find the libraries of NVIDIA's driver, which GPU jobs from other nodes need",
    ),
  },
  limits: {
    remote_timeout_s: withReason(
      60,
      'time without contact before a remote node is declared dead; long enough for a network switch to restart',
    ),
    home_timeout_s: withReason(
      45,
      'time without contact with its home node before a guest is frozen; below remote_timeout_s, so the guest stops before its home gives up on it',
    ),
    partition_timeout_s: withReason(
      86_400,
      'time that processes without checkpoints wait for their unreachable remote node before they count as killed; covers a cable that is unplugged overnight',
    ),
    incoming_memory_percent: withReason(
      50,
      'share of memory that incoming migrations may use together; a process needs its memory twice until it resumes',
    ),
    checkpoint_disk_percent: withReason(
      10,
      'share of the disk that the checkpoints of one user may fill; user quotas do not cover them',
    ),
  },
  survive: {
    after: withReason(
      'never',
      'CPU time, such as "30min", after which any process is checkpointed periodically; "never" requires krgrun --survive or krgcapset',
    ),
    interval: withReason(
      'auto',
      'time between checkpoints; "auto" chooses 5 to 30 minutes, from the cost of a checkpoint and the node failure rate',
    ),
  },
  drain: {
    shutdown_deadline_s: withReason(
      60,
      'the longest time for which a reboot or poweroff waits for the guests to leave, after the delay that logind grants',
    ),
    notice_url: withReason(
      '',
      'URL that answers with status 200 when this machine is about to be evicted, and otherwise with 404; visible to all users',
    ),
    notice_command: withReason(
      '',
      'shell command that exits with status 0 when this machine is about to be evicted, and otherwise with 1; visible to all users',
    ),
    notice_interval_s: withReason(2, 'time between two polls for an eviction notice'),
    notice_deadline_s: withReason(
      25,
      'time from an eviction notice until the machine is gone; the default suits a notice of 30 seconds',
    ),
  },
  join: {
    announce: withReason(
      true,
      'whether the CA node announces the cluster to krgadm discover while machines can join',
    ),
  },
  sandbox: {
    allow_root: withReason(
      true,
      "whether root's processes can access this node's files remotely, which gives root on the remote node the same access; false requires shared file systems",
    ),
    network: withReason(
      true,
      "whether remote processes keep this node's addresses, ports, localhost services and connections; false gives them the remote node's network",
    ),
    hidden: withReason(
      ['~/.ssh', '~/.gnupg', '~/.local/share/keyrings', '~/.password-store', '~/.krg', '/etc/krg'],
      "paths that other nodes can never access, by default those that hold keys; ~ is the home directory of the process's user, and wildcards are not supported",
    ),
    cache_ttl_s: withReason(
      60,
      "how long a remote node caches this node's files after the last guest exits, so that the next guest starts faster",
    ),
  },
  metrics: {
    address: withReason(
      '127.0.0.1',
      'address of the Prometheus endpoint; local only, because metrics reveal who runs what',
    ),
    port: withReason(7702, "port of the Prometheus endpoint; follows the agent's port and the join port"),
  },
  migration: {
    mode: withReason(
      'auto',
      'how memory is transferred; "auto" chooses by memory size, network speed and kernel support',
    ),
    postcopy: withReason(
      'auto',
      '"auto" allows post-copy, which shortens the downtime of large processes; "never" transfers all memory before a process resumes',
    ),
    postcopy_min_mib: withReason(0, 'processes with less memory than this never use post-copy'),
    copy_within_ms: withReason(
      20,
      'use a plain copy if it takes at most this long, which is about the overhead of pre-copy and post-copy',
    ),
  },
} as const;

type Table = typeof DEFAULTS_TABLE;
type Values = {
  readonly [Section in keyof Table]: {
    readonly [Key in keyof Table[Section]]: Table[Section][Key] extends Default<infer Value> ? Value : never;
  };
};

const sections = Object.entries<Readonly<Record<string, Default<unknown>>>>(DEFAULTS_TABLE);

/** The default values without their reasons, indexed by table and key as in krg.toml. */
export const defaults = Object.fromEntries(
  sections.map(([section, keys]) => [
    section,
    Object.fromEntries(Object.entries(keys).map(([key, { value }]) => [key, value])),
  ]),
) as Values;

/**
 * Returns the reason for the default of a key such as `balance.policy`, or undefined if the key has no
 * default.
 */
export function defaultReason(key: string): string | undefined {
  const [section = '', name = ''] = key.split('.');
  return sections.find(([sectionName]) => sectionName === section)?.[1][name]?.reason;
}
