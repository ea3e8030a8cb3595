#!/usr/bin/env node
// Summarizes one stage of scripts/test. Usage: summary.cjs RESULTS, where RESULTS was written by Jest's
// --outputFile. Prints three numbers on stdout: passed, failed and skipped. Also repeats each failed test and
// the start of its error on stderr, because often only the end of a long log is read or kept.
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
// A file that failed to load, or failed in its teardown, counts as one failed test.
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
