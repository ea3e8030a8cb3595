// Tests the limits on the agent's Watch RPC, which streams the state of the cluster. Usage: node watches.cjs
// COUNT
//
// As the current user, opens one watch and reads its first update, and opens COUNT more watches that are
// never read. Prints as JSON the identity that the agent reports for the caller, the busy processes that the
// caller can see, the number of unread watches that stayed open, and the first refusal.
'use strict';

const grpc = require('@grpc/grpc-js');
const { packageDefinition } = require('../../dist/proto');

const { Local } = grpc.loadPackageDefinition(packageDefinition).krg;
const client = new Local('unix:/run/krg/krgd.sock', grpc.credentials.createInsecure());
const firstWatch = client.watch();
const refused = [];
const unreadWatches = Array.from({ length: Number(process.argv[2]) }, () =>
  client.watch().on('error', ({ details }) => refused.push(details)),
);

firstWatch.once('data', ({ viewer, processes }) => {
  setTimeout(() => {
    const observed = processes.filter(({ demand }) => demand > 0.5).map(({ comm }) => comm);
    const report = { viewer, observed, open: unreadWatches.length - refused.length, refused: refused[0] };
    process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0));
  }, 1000);
});
