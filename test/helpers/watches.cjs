// Watches the cluster as whoever runs this, so many times that nobody could read it all, and reads only the first of
// them. Prints as JSON who he is told he is, whom he sees compute, and what became of the others.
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
