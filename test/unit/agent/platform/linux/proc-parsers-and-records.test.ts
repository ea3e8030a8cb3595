// Tests the parsers for small /proc files, the terminal helpers, and the durable record store.
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stateLetters } from '../../../../../agent/api/processes/listing';
import { parseMaps, parseStat } from '../../../../../agent/platform/linux/proc/proc';
import { numberAfter } from '../../../../../agent/platform/linux/proc/read-text';
import { RecordStore } from '../../../../../agent/platform/daemon/record-store';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { isNonCanonical, terminalName } from '../../../../../agent/platform/linux/terminal';

const STAT =
  '65602 (a (b) c) S 65601 65602 65601 34819 65602 4194304 107 0 0 0 150 50 0 0 20 -5 3 0 777 1000 25 18446744073709551615';

test('finds a meminfo value by its exact name, and returns 0 for an unknown name', () => {
  const text =
    'MemTotal:       24684084 kB\nMemFree:         123 kB\nSwapMemFree:  7 kB\nHugepagesize:       2048 kB\n';
  expect(
    ['MemTotal', 'MemFree', 'Hugepagesize', 'Free', 'Mem'].map((name) => numberAfter(text, name)),
  ).toEqual([24_684_084, 123, 2048, 0, 0]);
});

test('parses stat correctly if the name contains parentheses and spaces', () => {
  expect(parseStat(STAT)).toEqual({
    pid: 65602,
    comm: 'a (b) c',
    state: 'S',
    ppid: 65601,
    pgrp: 65602,
    session: 65601,
    ttyNr: 34819,
    tpgid: 65602,
    flags: 4194304,
    cpuTicks: 200,
    nice: -5,
    threads: 3,
    startTicks: 777,
    rssBytes: 102400,
  });
});

test('does not merge an unnamed mapping with the next line', () => {
  const text =
    '7f00-7f01 rw-p 00000000 00:00 0 \n7f01-7f02 rw-s 00000000 00:01 12                         /dev/zero (deleted)\n7f02-7f03 rw-p 00000000 00:00 0\n7f03-7f04 r-xp 00001000 fe:00 77  /usr/bin/a b\n';
  expect(parseMaps(text, 9).map(({ perms, inode, path }) => [perms, inode, path])).toEqual([
    ['rw-p', 0, ''],
    ['rw-s', 12, '/dev/zero (deleted)'],
    ['rw-p', 0, ''],
    ['r-xp', 77, '/usr/bin/a b'],
  ]);
  expect(parseMaps('00400000-00401000 r-xp 00000000 fe:00 7 /a\n', 9)[0]?.procPath).toBe(
    '/proc/9/map_files/400000-401000',
  );
});

test('formats state letters and terminal names like ps', () => {
  const process: NodeProcess = {
    pid: 1,
    outerPid: 1,
    parentOuterPid: 0,
    kind: 'local',
    uid: 0,
    stat: parseStat(STAT),
    schedstat: '',
  };
  expect(stateLetters(process, { group: 1, session: 7, ttyNr: 34819, foreground: 1 })).toBe('S<l+');
  expect(stateLetters(process, { group: 1, session: 1, ttyNr: 0, foreground: 1 })).toBe('S<sl');
  expect(terminalName(34819)).toBe('pts/3');
  expect(terminalName(0)).toBe('?');
  expect(terminalName(1025)).toBe('tty1');
});

test('detects a terminal in noncanonical mode', () => {
  const settings = (local: string): string => `24:80:0:0:0065000005000000bf000000${local}8a00000003`;
  expect(isNonCanonical(settings('3b'))).toBe(false); // stty sane
  expect(isNonCanonical(settings('31'))).toBe(true); // stty -icanon
});

test('persists records, ignores partial writes, and removes records', () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-records-'));
  try {
    const recordStore = new RecordStore<{ pid: number }>(directory, 'power');
    recordStore.write(1, { pid: 1 });
    recordStore.write(2, { pid: 2 });
    recordStore.write(1, { pid: 11 });
    writeFileSync(join(directory, '3.json.new'), '{"pid":');
    expect(new RecordStore<{ pid: number }>(directory, 'power').readAll()).toEqual([{ pid: 11 }, { pid: 2 }]);
    recordStore.remove(1);
    expect(readdirSync(directory).sort()).toEqual(['2.json', '3.json.new']);
    writeFileSync(join(directory, '4.json'), '');
    expect(() => recordStore.readAll()).toThrow();
    expect(new RecordStore<{ pid: number }>(directory, 'agent').readAll()).toEqual([{ pid: 2 }]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
