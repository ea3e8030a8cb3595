// Stands in for the agent in socket-guards.test.ts, with the agent's real modules for local connections. Holds
// connections unread until the test sends a command, so that an attack needs to win no race.
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { readFileSync, writeSync } = require('node:fs');
const { setTimeout: delay } = require('node:timers/promises');
const { startLingerBreaker } = require('../../dist/agent/platform/native/linger-breaker');
const { NativeSockets } = require('../../dist/agent/platform/native/native-sockets');
const { uncheckedCaller } = require('../../dist/agent/platform/native/peer-credentials');
const { SocketListener } = require('../../dist/agent/platform/native/socket-listener');

const [nativeDirectory, directory] = process.argv.slice(2);
const held = [];
const helpers = new NativeSockets(nativeDirectory, directory);
const endpoints = [
  { path: `${directory}/hold`, service: { serve: hold } },
  { path: `${directory}/echo`, service: { serve: (socket) => socket.pipe(socket) } },
];
const listener = new SocketListener(nativeDirectory, endpoints, uncheckedCaller, console);

function hold(socket) {
  socket['_handle'].readStop(); // a paused socket would still read ahead
  held.push(socket);
}

async function finishAll(action) {
  const closed = held.map((socket) => once(socket, 'close'));
  held.splice(0).forEach(action);
  await Promise.all(closed);
}

function childrenOf({ pid }) {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').slice(0, -1).map(Number);
}

const COMMANDS = {
  read: () => finishAll((socket) => socket.resume()['_handle'].readStart()),
  close: () => finishAll((socket) => socket.destroy()),
  countHeld: () => held.length,
  countListenerChildren: () => childrenOf(listener.child).length,
  listenerPid: () => listener.child.pid,
  guardPid: () => childrenOf(listener.child)[0],
  countConnectorChildren: () => childrenOf(helpers.connector).length,
  async connectToDeputy(pid) {
    for (; held.length === 0; await delay(20)) {
      const link = await helpers.connect(
        { name: helpers.address('deputy', '1') },
        (peer) => peer.pid === pid,
      );
      if (link !== undefined) hold(link.socket);
    }
  },
  startTask(...args) {
    const task = spawn(`${nativeDirectory}/krg-run-as`, args, { stdio: ['ignore', 'pipe', 'pipe', 'pipe'] });
    task.stdio.slice(1).forEach(hold);
    return task.pid;
  },
  // Writes until the buffers are probably full, and returns the number of bytes written.
  async fill() {
    let size = 0;
    for (let attempt = 0; attempt < 20; attempt++, await delay(10))
      try {
        size += writeSync(held[0]['_handle'].fd, Buffer.alloc(1 << 20));
      } catch (error) {
        if (error.code !== 'EAGAIN') throw error;
      }
    return size;
  },
};

startLingerBreaker(nativeDirectory);
process.on('message', async ([name, ...args]) => process.send((await COMMANDS[name](...args)) ?? 0));
process.on('disconnect', () => process.exit());
void listener.open().then(() => process.send(0));
