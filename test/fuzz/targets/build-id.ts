// Fuzzes the reader of a program's build ID. A user can write the program.
// The reader must never throw.
//
// Covers: agent/migration/preflight/elf.ts
import assert from 'node:assert/strict';
import { readBuildId } from '../../../agent/migration/preflight/elf';
import type { FuzzTarget } from '../input';

export const fuzz: FuzzTarget = (data) => {
  assert(data.toString('hex').includes(readBuildId(data) ?? ''));
};
