// Tests the faults that krglab can inject into its virtual nodes and their network: power loss, reboot,
// latency, and network partitions (`krglab partition` and `krglab heal`).
import { readFileSync, readlinkSync } from 'node:fs';
import { constants } from 'node:os';
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';
import { hasArrived, canConnect, sendTo, serve } from '../helpers/lab-network';
import { cgroupsOf } from '../helpers/lab-leftovers';
import { refusalStderr, refusalText } from '../helpers/refusal-matchers';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 3, agent: false });
});

describe('krglab kill and boot', () => {
  test('kill ends all processes of a node and removes its cgroup, and boot starts the node afresh', async () => {
    const sleeper = lab.spawn('n2', [
      'sh',
      '-c',
      'touch /run/before; setsid sh -c "trap : TERM INT HUP; sleep 1000" & echo up; cat',
    ]);
    await sleeper.waitForOutput(/up/);
    await lab.kill('n2');
    expect((await sleeper.result()).code).toBe(137);
    expect(cgroupsOf(lab.name)).toEqual(expect.arrayContaining(['n1', 'n3']));
    expect(cgroupsOf(lab.name)).not.toContain('n2');
    expect(await lab.status()).toMatch(/^n2 .* down/m);
    await expect(lab.exec('n2', ['true'])).resolves.toMatchObject({
      code: 1,
      stderr: expect.stringMatching(refusalStderr('krglab', 'lab-node-down', 'n2')) as string,
    });
    await expect(lab.kill('n2')).rejects.toThrow(refusalText('lab-node-down', 'n2'));

    await lab.boot('n2');
    expect(await lab.output('n2', ['sh', '-c', 'ls /run/before 2>/dev/null; ps -e -o comm='])).toBe(
      'krg-init\nsh\nps',
    );
    await expect(lab.boot('n2')).rejects.toThrow(refusalText('lab-node-already-running', 'n2'));
    const server = await serve(lab, 'n2');
    expect(await canConnect(lab, 'n1', 'n2')).toBe(true);
    server.kill();
  });

  test.each([
    ['poweroff', '0x4321fedc'],
    ['reboot', '0x1234567'],
  ])('%s inside a node stops only that node, which can then boot again', async (name, rebootCommand) => {
    // Outside a PID namespace, reboot(2) would shut down the test machine itself. Therefore check in several
    // independent ways, here and in the script, that the call runs inside the node's namespace.
    const machinePidNamespace = readlinkSync('/proc/self/ns/pid');
    expect(await lab.output('n3', ['readlink', '/proc/self/ns/pid'])).not.toBe(machinePidNamespace);
    expect(/^NSpid:\t\d+(\t\d+)*\t1$/m.test(readFileSync(`/proc/${lab.initPid('n3')}/status`, 'utf8'))).toBe(
      true,
    );
    const script = [
      'import os,ctypes',
      `assert os.readlink("/proc/self/ns/pid") != "${machinePidNamespace}"`,
      'assert open("/proc/1/comm").read() == "krg-init\\n"',
      'os.sync()',
      `ctypes.CDLL(None).reboot(${rebootCommand})`,
    ].join('\n');
    // The caller of reboot(2) exits with status 0, unless the teardown of its PID namespace kills the caller
    // first.
    expect([0, 137]).toContain((await lab.exec('n3', ['python3', '-c', script])).code);
    expect(await lab.output('n1', ['hostname'])).toBe('n1');
    if (name === 'poweroff') {
      await eventually(
        () => lab.status(),
        (status) => /^n3 .* down/m.test(status),
      );
      await lab.boot('n3');
    }
    await eventually(
      () => lab.exec('n3', ['hostname']),
      ({ stdout }) => stdout === 'n3\n',
    );
  });
});

describe('krglab partition and heal', () => {
  test('a partition drops all traffic between two nodes, and no other traffic, until healed', async () => {
    const servers = await Promise.all([serve(lab, 'n1'), serve(lab, 'n2')]);
    await lab.partition('n1', 'n2');
    const reachable = await Promise.all([
      canConnect(lab, 'n1', 'n2'),
      canConnect(lab, 'n2', 'n1'),
      canConnect(lab, 'n3', 'n1'),
      canConnect(lab, 'n3', 'n2'),
    ]);
    expect(reachable).toEqual([false, false, true, true]);
    expect(await lab.status()).toMatch(
      /^partition: packets from n1 to n2 are dropped\npartition: packets from n2 to n1 are dropped$/m,
    );
    await lab.heal('n2', 'n1');
    expect(await Promise.all([canConnect(lab, 'n1', 'n2'), canConnect(lab, 'n2', 'n1')])).toEqual([
      true,
      true,
    ]);
    for (const server of servers) server.kill();
  });

  test('a one-way partition drops traffic from the first node to the second, and survives a reboot', async () => {
    const second = await serve(lab, 'n2');
    await lab.partition('n1', 'n2', { oneWay: true });
    await lab.kill('n1');
    await lab.boot('n1');
    const first = await serve(lab, 'n1');
    await sendTo(lab, 'n1', 'n2', 'there');
    await sendTo(lab, 'n2', 'n1', 'back');
    expect(await hasArrived(first, 'back')).toBe(true);
    expect(await hasArrived(second, 'there')).toBe(false);
    await lab.heal();
    await sendTo(lab, 'n1', 'n2', 'again');
    expect(await hasArrived(second, 'again')).toBe(true);
    for (const server of [first, second]) server.kill();
  });

  test('an established connection stalls during a partition and resumes afterwards', async () => {
    const echo = "require('net').createServer((s) => s.pipe(s)).listen(9001, () => console.log('listening'))";
    const client =
      "const s = require('net').connect(9001, process.argv[1]); s.on('data', (d) => console.log('back ' + d)); process.stdin.on('data', (d) => s.write(d))";
    const server = lab.spawn('n2', ['node', '-e', echo]);
    await server.waitForOutput(/listening/);
    const echoClient = lab.spawn('n3', ['node', '-e', client, '10.77.0.2']);
    echoClient.stdin.write('one');
    await echoClient.waitForOutput(/back one/);
    await lab.partition('n3', 'n2');
    echoClient.stdin.write('two');
    await expect(echoClient.waitForOutput(/back two/, 600)).rejects.toThrow('went on');
    await lab.heal('n3', 'n2');
    await echoClient.waitForOutput(/back two/);
    for (const running of [echoClient, server]) running.kill();
  });
});

describe('krglab start --latency', () => {
  // Only a lower bound is checked, which no load can violate.
  const ROUND_TRIP = `
import socket, time
for _ in range(2):  # the first attempt includes ARP
    start = time.monotonic()
    error = socket.socket().connect_ex(("10.77.0.2", 9))
print(error, time.monotonic() - start >= 0.1)`;

  test('delays both directions, also after a reboot', async () => {
    const slow = await startLab({ agent: false, latencyMs: 50 });
    expect(await slow.status()).toContain('latency: 50 ms each way');
    expect(await slow.output('n1', ['python3', '-c', ROUND_TRIP])).toBe(
      `${constants.errno.ECONNREFUSED} True`,
    );
    await slow.kill('n2');
    await slow.boot('n2');
    expect(await slow.output('n1', ['python3', '-c', ROUND_TRIP])).toBe(
      `${constants.errno.ECONNREFUSED} True`,
    );
  });

  test.each(['1', '1s', '-1ms', '101ms'])('rejects the delay %s', async (delay) => {
    await expect(lab.runKrglab(['start', `--latency=${delay}`])).rejects.toThrow('such as 1ms or 100us');
  });
});
