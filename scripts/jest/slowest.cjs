#!/usr/bin/env node
// Prints the slowest test files of a run of scripts/test. Usage: slowest.cjs DIRECTORY, where each stage has left
// the results that Jest's --outputFile wrote. KRG_TEST_SLOWEST sets the number of files.
'use strict';
const { globSync, readFileSync } = require('node:fs');
const { join, relative } = require('node:path');

const directory = process.argv[2];
const files = globSync('*.json', { cwd: directory })
  .flatMap((name) => JSON.parse(readFileSync(join(directory, name), 'utf8')).testResults)
  .map(({ name, startTime, endTime }) => ({
    name: relative('', name),
    seconds: (endTime - startTime) / 1000,
  }))
  .toSorted((first, second) => second.seconds - first.seconds)
  .slice(0, Number(process.env.KRG_TEST_SLOWEST ?? 10));

if (files.length > 0) process.stdout.write('== slowest files\n');
for (const { name, seconds } of files) process.stdout.write(`${seconds.toFixed(0).padStart(7)} s  ${name}\n`);
