// What a process holds that nobody can carry: the sentence names it, and nothing is frozen to find out.
import { writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { eventually, move, scratchDirectory } from '../../helpers/migration';
import { endVictim, refusalOf, startVictim } from '../../helpers/refused';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;
let answers: ReadonlyMap<string, string>;

// All at once, for starting one and asking about it costs seconds: every script becomes a process, and one
// command asks about all of them.
beforeAll(async () => {
  lab = await sharedLab();
  HELD.forEach(([, script], index) => writeFileSync(`${scratch.path}/held-${index}`, BEGIN + script));
  const all = lab.spawn('n1', [
    'bash',
    '-c',
    `cd ${scratch.path}; for i in {0..${HELD.length - 1}}; do (exec python3 held-$i > ready-$i) & done; wait`,
  ]);
  const ready = await eventually(
    async () => lab.output('n1', ['bash', '-c', `cd ${scratch.path}; cat ready-* 2>/dev/null; true`]),
    (text) => text.match(/^ready \d+$/gm)?.length === HELD.length,
    60_000,
  );
  expect(all.hasEnded).toBe(false);
  expect(ready).toMatch(/^(ready \d+\n?)+$/);
  answers = await refusals();
}, 180_000);

// Of each: start time and cgroup (they stay when nothing was tried: what is dumped gets into another cgroup),
// what migrate and krgps say.
async function refusals(): Promise<Map<string, string>> {
  const script = `cd ${scratch.path}; for i in {0..${HELD.length - 1}}; do
    read -r _ pid < ready-$i; state() { cut -d' ' -f22 /proc/$pid/stat; tail -1 /proc/$pid/cgroup; }
    before=$(state); said=$(migrate $pid n2 2>&1); code=$?; [ "$before" = "$(state)" ] && untouched=untouched || untouched=touched
    echo "$i|$pid|$code|$untouched|$said"
  done; echo; krgps --no-headers -o pid,cantmove`;
  const [asked = '', shown = ''] = (
    await lab.output('n1', ['bash', '-c', script], { timeoutMs: 120_000 })
  ).split('\n\n');
  const reasons = new Map(
    shown
      .split('\n')
      .map((line) => /^\s*(\d+) (.*?)\s*$/.exec(line))
      .map((match) => [match?.[1], match?.[2]]),
  );
  return new Map(
    asked
      .split('\n')
      .map((line) => line.split('|'))
      .map(([index, pid, code, untouched, said]) => {
        expect({ said, code, untouched }).toEqual({
          said: `migrate: ${pid} (python3) cannot move: ${reasons.get(pid)}`,
          code: '1',
          untouched: 'untouched',
        });
        return [HELD[Number(index)]?.[0] ?? '', reasons.get(pid) ?? ''];
      }),
  );
}

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const BEGIN = `
import ctypes, mmap, os, socket, struct, sys, time
libc = ctypes.CDLL(None, use_errno=True)
D = '${scratch.path}'
def ready(pid=os.getpid()):
    print('ready', pid, flush=True)
    time.sleep(600)
def child():
    pid = os.fork()
    if pid == 0: time.sleep(600)
    ready(pid)
`;

const FILTER = `
program = ctypes.create_string_buffer(struct.pack('HBBI', 6, 0, 0, 0x7fff0000))
filter = ctypes.create_string_buffer(struct.pack('HxxxxxxQ', 1, ctypes.addressof(program)))
libc.prctl(38, 1, 0, 0, 0)
assert libc.prctl(22, 2, filter) == 0
ready()`;

const HELD: readonly (readonly [string, string, RegExp])[] = [
  [
    'a raw socket',
    's = socket.socket(socket.AF_INET, socket.SOCK_RAW, 1); ready()',
    /it has a raw socket open \(descriptor/,
  ],
  [
    'a packet socket',
    's = socket.socket(socket.AF_PACKET, socket.SOCK_RAW); ready()',
    /it has a packet socket open \(descriptor/,
  ],
  [
    'a listening Unix socket',
    "s = socket.socket(socket.AF_UNIX); s.bind(D + '/socket'); s.listen(); ready()",
    /it has a Unix socket listening on .*\/socket open \(descriptor/,
  ],
  [
    'a userfaultfd',
    'assert libc.syscall(323, 0) >= 0; ready()',
    /it handles page faults through a userfaultfd, which cannot be checkpointed \(descriptor/,
  ],
  [
    'a perf event',
    "a = ctypes.create_string_buffer(struct.pack('IIQ', 1, 112, 1).ljust(112, b'\\0')); assert libc.syscall(298, a, 0, -1, -1, 0) >= 0; ready()",
    /it measures with a perf event, which cannot be checkpointed \(descriptor/,
  ],
  [
    'a BPF map',
    "a = ctypes.create_string_buffer(struct.pack('IIII', 2, 4, 4, 1).ljust(72, b'\\0')); assert libc.syscall(321, 0, a, 72) >= 0; ready()",
    /it has a BPF object open, which is of this node's kernel only \(descriptor/,
  ],
  [
    'fanotify',
    'assert libc.fanotify_init(0, 0) >= 0; ready()',
    /it watches files through fanotify, which is of this node only \(descriptor/,
  ],
  [
    'memory shared with its parent',
    'm = mmap.mmap(-1, 4096); child()',
    /it shares memory \(\/dev\/zero \(deleted\)\) with \d+ \(python3\), which would stay behind$/,
  ],
  [
    'a memfd shared with its parent',
    "f = os.memfd_create('common'); child()",
    /it shares the file \/memfd:common \(deleted\), which has no name to open it by elsewhere, with \d+ \(python3\) \(descriptor \d+ of \d+\)$/,
  ],
  [
    'a deleted file that its parent writes too',
    "f = open(D + '/deleted', 'w'); os.unlink(f.name); child()",
    /it shares the file .*\/deleted \(deleted\), which has no name/,
  ],
  [
    'an epoll descriptor that its parent has left it',
    `import select
e = select.epoll(); r, w = os.pipe(); e.register(r); os.set_inheritable(e.fileno(), True)
pid = os.fork()
if pid == 0: os.execv('/usr/bin/python3', ['python3', '-c', 'import time; time.sleep(600)'])
while os.path.exists(f'/proc/{pid}/fd/{r}'): time.sleep(0.01)
ready(pid)`,
    /it watches by epoll what it has not open itself; whoever started it has left that descriptor open \(descriptor/,
  ],
  [
    'a file that lost one of two names',
    "f = open(D + '/one', 'w'); os.link(f.name, D + '/two'); os.unlink(f.name); ready()",
    /its open file .*\/one was removed under this name but has another one \(descriptor/,
  ],
  [
    'a mapped device',
    "f = os.open('/dev/loop0', os.O_RDONLY); libc.mmap.restype = ctypes.c_void_p; assert libc.mmap(None, 4096, 1, 1, f, 0) != ctypes.c_void_p(-1).value; os.close(f); ready()",
    /it maps the device \/dev\/loop0$/,
  ],
  ['a changed root', 'os.chroot(D); ready()', /it runs in a changed root directory$/],
  [
    'a network namespace of its own',
    'libc.unshare(0x40000000); ready()',
    /it runs in a net namespace of its own$/,
  ],
  [
    'a user namespace of its own',
    'libc.unshare(0x10000000); ready()',
    /it runs in a user namespace of its own$/,
  ],
  [
    'a mount namespace of its own',
    'libc.unshare(0x00020000); ready()',
    /it runs in a mnt namespace of its own$/,
  ],
  [
    'a child in a PID namespace of its own',
    'libc.unshare(0x20000000); os.fork() or time.sleep(600); ready()',
    /its child \d+ \(python3\) cannot: it runs in a pid namespace of its own$/,
  ],
  ['a seccomp filter', FILTER, /it runs under a seccomp filter of its own$/],
];

test.each(HELD)('%s', (name, _script, sentence) => {
  expect(answers.get(name)).toMatch(sentence);
});

test('the filter of krgrun is no obstacle, a second one is', async () => {
  const victim = await startVictim(lab, ['krgrun', 'python3', '-c', BEGIN + FILTER]);
  expect(await refusalOf(lab, victim.pid)).toBe('it runs under a seccomp filter of its own');
  await endVictim(lab, victim);
});

test('a program in an overlay upon another one stays, unless the kernel tells its name', async () => {
  const root = (script: string): Promise<string> => lab.output('n1', ['sh', '-ec', script], { cwd: '/' });
  await root(
    'mkdir -p /srv/lower /run/over/files /run/over/work /mnt/over; cp /bin/sleep /srv/lower/dozing; ' +
      'mount -t overlay over -o lowerdir=/srv/lower,upperdir=/run/over/files,workdir=/run/over/work /mnt/over',
  );
  const victim = await startVictim(lab, ['sh', '-c', 'echo ready $$; exec /mnt/over/dozing 600']);
  const mapped = await root(`until grep -m1 -o '/[^ ]*dozing$' /proc/${victim.pid}/maps; do :; done`);
  // Linux 6.18 gives its name in the lower overlay, 7.3 the one by which it was opened.
  if (mapped === '/mnt/over/dozing') await move(lab, victim.pid, 'n2');
  else
    expect(await refusalOf(lab, victim.pid)).toBe(
      'its file /dozing is in an overlay upon another one, where CRIU does not find it',
    );
  await endVictim(lab, victim);
  await root('umount -l /mnt/over'); // the server of its files may have it open still
});

test('one that traces another: the other is named', async () => {
  const traced = await startVictim(lab, ['bash', '-c', 'echo ready $$; exec sleep 600']);
  const tracer = await startVictim(lab, [
    'bash',
    '-c',
    `echo ready $$; exec strace -qq -o /dev/null -p ${traced.pid}`,
  ]);
  await lab.output('n1', [
    'bash',
    '-c',
    `until grep -q 'TracerPid:.*[1-9]' /proc/${traced.pid}/status && grep -qx sleep /proc/${traced.pid}/comm; do :; done`,
  ]);
  expect(await refusalOf(lab, tracer.pid)).toBe(`it traces ${traced.pid} (sleep); end that first`);
  expect(await refusalOf(lab, traced.pid)).toBe(`it is being traced by ${tracer.pid} (strace)`);
  await endVictim(lab, tracer);
  await endVictim(lab, traced);
});

test('one whose child was sent away, also when that is home again: the child and where it is', async () => {
  const parent = await startVictim(lab, [
    'bash',
    '-c',
    `sleep 600 & until grep -qx sleep /proc/$!/comm; do :; done; echo $! > ${scratch.path}/child; echo ready $$; wait`,
  ]);
  const child = Number(await lab.output('n1', ['cat', `${scratch.path}/child`]));
  for (const node of ['n2', 'n1']) {
    await lab.output('n1', ['migrate', String(child), node]);
    expect(await refusalOf(lab, parent.pid)).toBe(
      `its child ${child} (sleep) was sent away and runs on ${node} now; its parent stays until it ends`,
    );
  }
  await lab.exec('n1', ['kill', String(child)]);
  await endVictim(lab, parent);
});
