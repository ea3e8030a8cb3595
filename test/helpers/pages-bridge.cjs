// Connects stdin and stdout to the control socket of krg-pages, the program that transfers memory during a
// migration. pages-transfer.ts runs this script inside a lab node, because the socket's abstract address is
// not reachable from outside. Usage: node pages-bridge.cjs ADDRESS
//
// Each input line "TYPE HEX" is sent as a frame, and each received frame is printed in the same form.
'use strict';
const { connect } = require('node:net');
const { createInterface } = require('node:readline');

process.setegid(65_528); // CONTROL_GID of native/base/io/root-socket.h
const socket = connect(`\0${process.argv[2]}`, () => console.log('connected'));
let received = Buffer.alloc(0);

socket.on('data', (bytes) => {
  received = Buffer.concat([received, bytes]);
  while (received.length >= 4 && received.length >= 4 + received.readUInt32LE(0)) {
    const end = 4 + received.readUInt32LE(0);
    console.log(`${received[4]} ${received.subarray(5, end).toString('hex')}`);
    received = received.subarray(end);
  }
});
socket.on('close', () => {
  console.log('closed');
  process.exit(0);
});
socket.on('error', () => undefined); // a 'close' event follows

createInterface({ input: process.stdin })
  .on('line', (line) => {
    const [type, hex] = line.split(' ');
    const payload = Buffer.from(hex, 'hex');
    const head = Buffer.alloc(5);
    head.writeUInt32LE(1 + payload.length);
    head[4] = Number(type);
    socket.write(Buffer.concat([head, payload]));
  })
  .on('close', () => socket.destroy());
