// Small TCP and UDP servers and clients that test which packets get through between the nodes of a lab (a
// virtual test cluster).
import type { Lab } from './lab';
import type { TestProcess } from './running';

export const ADDRESS = { n1: '10.77.0.1', n2: '10.77.0.2', n3: '10.77.0.3' } as const;
export type NodeName = keyof typeof ADDRESS;

/**
 * A packet counts as lost after this time. Delivery normally takes microseconds, even with ARP, and
 * milliseconds on a busy machine. A process can wait longer than that for a CPU, so the processes that decide
 * read their sockets once more after the timeout.
 */
const LOSS_TIMEOUT_MS = 500;

const SERVE = `
const server = require('node:net').createServer((socket) => socket.end());
const udp = require('node:dgram').createSocket('udp4').on('message', (text) => console.log('got ' + text + '.'));
server.listen(9000, () => udp.bind(9000, () => console.log('listening')));
process.stdin.on('data', (text) => setTimeout(() => setImmediate(console.log, 'waited for ' + text + '.'), ${LOSS_TIMEOUT_MS}));`;

const CONNECT = `
const socket = require('node:net').connect({ host: process.argv[1], port: 9000 });
const say = (word) => { console.log(word); process.exit(); };
socket.on('connect', () => say('connected')).on('error', () => say('refused'));
// The connection attempt starts in the next tick.
process.nextTick(() => setTimeout(() => setImmediate(say, 'lost'), ${LOSS_TIMEOUT_MS}));`;

const SEND = `
const socket = require('node:dgram').createSocket('udp4');
socket.send(process.argv[2], 9000, process.argv[1], () => socket.close());`;

/** Starts a TCP and UDP server on a node. The server prints "got TEXT." for every datagram. */
export async function serve(lab: Lab, node: NodeName): Promise<TestProcess> {
  const server = lab.spawn(node, ['node', '-e', SERVE]);
  await server.waitForOutput(/listening/);
  return server;
}

/** Returns whether `from` can open a TCP connection to `to`, which must be running serve(). */
export async function canConnect(lab: Lab, from: NodeName, to: NodeName): Promise<boolean> {
  return (await lab.output(from, ['node', '-e', CONNECT, ADDRESS[to]])) === 'connected';
}

/** Sends one UDP datagram to the server on `to`. */
export async function sendTo(lab: Lab, from: NodeName, to: NodeName, text: string): Promise<void> {
  await lab.output(from, ['node', '-e', SEND, ADDRESS[to], text]);
}

/** Returns whether the server has received the datagram `text`, waiting up to LOSS_TIMEOUT_MS. */
export async function hasArrived(server: TestProcess, text: string): Promise<boolean> {
  server.stdin.write(text);
  const [, outcome] = await server.waitForOutput(new RegExp(`(got|waited for) ${text}\\.`));
  return outcome === 'got';
}
