#!/usr/bin/env node
// What a stage of tests came to: summary.cjs RESULTS, a file of jest's --outputFile. Prints three numbers: passed, failed, skipped;
// and on stderr what failed and how it began, as the end of a long run is all that some look at, or keep.
'use strict';
const { readFileSync } = require('node:fs');
const { relative } = require('node:path');
const { stripVTControlCharacters } = require('node:util');

const MAX_MESSAGE_CHARACTERS = 700;

const { testResults } = JSON.parse(readFileSync(process.argv[2], 'utf8'));
const sum = (count) => testResults.reduce((total, file) => total + count(file), 0);
const countOf =
  (...statuses) =>
  (file) =>
    file.assertionResults.filter((test) => statuses.includes(test.status)).length;
// A file that did not load, or could not tidy up, counts as one test that failed.
const failedIn = (file) => countOf('failed')(file) || Number(file.status === 'failed');
process.stdout.write(`${sum(countOf('passed'))} ${sum(failedIn)} ${sum(countOf('pending', 'todo'))}\n`);

const shorten = (message = '') =>
  stripVTControlCharacters(message)
    .split(/\n +at /)[0]
    .slice(0, MAX_MESSAGE_CHARACTERS)
    .replaceAll('\n', '\n  ');
for (const file of testResults)
  for (const { status, fullName, failureMessages } of file.assertionResults)
    if (status === 'failed')
      process.stderr.write(
        `failed: ${relative('', file.name)}: ${fullName}\n  ${shorten(failureMessages[0])}\n`,
      );
