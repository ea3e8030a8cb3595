// Every default of krg.toml and its reason. The schema (config.ts), the file that krgadm writes (template.ts) and
// `krgadm config show` are made from this table. Units are in the names of the keys.

interface Default<Value> {
  readonly value: Value;
  /** Without full stop, as it follows `default: `. */
  readonly reason: string;
}

const withReason = <const Value>(value: Value, reason: string): Default<Value> => ({ value, reason });

const DEFAULTS_TABLE = {
  node: {
    port: withReason(7700, 'unassigned by IANA, and below the ports of outgoing connections'),
  },
  paths: {
    run: withReason('/run/krg', 'sockets; empty after a boot, as they must be'),
    state: withReason(
      '/run/krg/state',
      'journals of moves: they survive the agent, and end with the processes they speak of',
    ),
    lib: withReason(
      '/var/lib/krg',
      'what must survive a boot: who belongs to the cluster, what was set by hand',
    ),
  },
  criu: {
    command: withReason(
      '/opt/krg/criu/criu',
      'where krgadm install puts it; the CRIU of most distributions is too old',
    ),
  },
  balance: {
    enabled: withReason(
      true,
      'processes that have CAN_MIGRATE move by themselves: what krg is installed for',
    ),
    nbmin: withReason(
      1,
      'so many nodes must have been seen before they do; a node alone has nowhere to send anybody',
    ),
    // 100 simulated nodes (docs/scheduling.md): against 200 ms a second gives a mean slowdown a seventh higher,
    // 100 ms one a tenth lower; what that would cost an agent was not measured.
    interval_ms: withReason(
      250,
      'how often the node looks at its processes while somebody waits for a CPU; once a second otherwise',
    ),
    policy: withReason(
      'balance',
      'goes by everything the scheduler knows; "mosix" does as Kerrighed did, "round-robin" and "none" are for comparison',
    ),
    interactive: withReason(
      'auto',
      'whoever works at this machine is not to be disturbed: "auto" looks whether a terminal is typed on',
    ),
    interactive_factor: withReason(
      1.5,
      'how much busier such a machine counts: enough to be the last choice, and still one',
    ),
    max_guests: withReason(65_536, 'as many processes of other nodes as it has PIDs: memory says no before'),
  },
  limits: {
    remote_timeout_s: withReason(
      60,
      'without a word for so long a node that runs our processes is taken for dead; a switch is restarted sooner',
    ),
    home_timeout_s: withReason(
      45,
      'the same of the home of a process that runs here: what stands still by then runs no more when its home gives it up',
    ),
    incoming_memory_percent: withReason(
      50,
      'of its memory, what may be on its way to this node at once: it lies there twice until a program runs',
    ),
    checkpoint_disk_percent: withReason(
      10,
      'of the disk, what one user may fill with programs that he has saved: it is the disk of the system, and he has no quota there',
    ),
  },
  survive: {
    after: withReason(
      'never',
      'only what krgrun --survive or krgcapset was used for is saved; "30min": everything that has computed for so long',
    ),
    interval: withReason(
      'auto',
      'what a save costs and how often nodes die say when the next one is worth it, after 5 to 30 minutes',
    ),
  },
  join: {
    announce: withReason(
      true,
      'of the first node: krgadm discover finds the cluster, but only while machines may join it',
    ),
  },
  sandbox: {
    allow_root: withReason(
      true,
      "programs of root's have their files wherever they run, and so has whoever is root there; false: they leave only where all files are shared",
    ),
    network: withReason(
      true,
      "programs that run elsewhere have this node's addresses, its services on localhost and its ports, and keep their connections; false: the network of the node on which they run",
    ),
    hidden: withReason(
      ['~/.ssh', '~/.gnupg', '~/.local/share/keyrings', '~/.password-store', '/etc/krg'],
      'keys, which no program needs to compute: other nodes never see them; ~ is the home directory of its user',
    ),
    cache_ttl_s: withReason(
      60,
      'what a node has read of the files here it keeps so long after the last program: the next one begins several times as fast',
    ),
  },
  metrics: {
    address: withReason('127.0.0.1', 'figures tell who runs what: for this machine alone'),
    port: withReason(7702, "beside the agent's own and the one where machines join"),
  },
  migration: {
    mode: withReason('auto', 'how memory travels: the agent knows the memory, the way and the kernel'),
    postcopy: withReason(
      'auto',
      'the gap of a large program is what people notice; "never": none runs on before all its memory is there',
    ),
    postcopy_min_mib: withReason(0, 'programs with less memory never run on before it is there'),
    copy_within_ms: withReason(
      20,
      'what can be copied whole in this time is: about what the messages of the other ways cost',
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

/** The values alone, by table and key as in krg.toml. */
export const defaults = Object.fromEntries(
  sections.map(([section, keys]) => [
    section,
    Object.fromEntries(Object.entries(keys).map(([key, { value }]) => [key, value])),
  ]),
) as Values;

/** Why a default is what it is, by a key such as `balance.policy`; undefined: it has none. */
export function defaultReason(key: string): string | undefined {
  const [section = '', name = ''] = key.split('.');
  return sections.find(([sectionName]) => sectionName === section)?.[1][name]?.reason;
}
