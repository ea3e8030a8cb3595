// Tests the inputs from which the agent chooses a memory transfer mode (copy, pre-copy or post-copy): the
// bandwidth to the target, the dirty rate of a process, the features of the local CRIU, and the
// configuration.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Bandwidth, DirtyRates } from '../../../../../agent/migration/trees/migration-history';
import { parseConfig } from '../../../../../agent/platform/config/config';
import { CriuFeatures, DIRTY_TRACKING } from '../../../../../agent/platform/criu/features';
import {
  estimateMemory,
  chooseModeFor,
  modePolicyFromConfig,
} from '../../../../../agent/migration/common/choose-mode';
import {
  formatJournalLine,
  alreadyThereResult,
} from '../../../../../agent/migration/trees/migration-metrics';
import { parseStat } from '../../../../../agent/platform/linux/proc/proc';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import type { AgentContext } from '../../../../../agent/context';
import { DEFAULT_BYTES_PER_S } from '../../../../../scheduler/load/migration-cost';

const MIB = 1 << 20;
const STAT =
  '65602 (awk) S 65601 65602 65601 34819 65602 4194304 107 0 0 0 150 50 0 0 20 -5 3 0 777 1000 25 18446744073709551615';
const fakeProcess = (startTicks: number, outerPid = 1): NodeProcess => ({
  pid: 65602,
  outerPid,
  parentOuterPid: 0,
  kind: 'local',
  uid: 0,
  stat: { ...parseStat(STAT), startTicks },
  schedstat: '',
});

test('estimates the bandwidth per peer, and uses the default until a large transfer has been measured', () => {
  const bandwidth = new Bandwidth();
  bandwidth.record(2, MIB, 1);
  expect(bandwidth.estimateFor(2)).toBe(DEFAULT_BYTES_PER_S);
  bandwidth.record(2, 100 * MIB, 200);
  expect([bandwidth.estimateFor(2), bandwidth.estimateFor(3)]).toEqual([500 * MIB, DEFAULT_BYTES_PER_S]);
});

test('forgets a dirty rate after ten minutes, and ignores the rate of an earlier process with the same PID', () => {
  let nowMs = 0;
  const rates = new DirtyRates(() => nowMs);
  rates.record(fakeProcess(777), 5);
  expect([rates.estimateFor(fakeProcess(777)), rates.estimateFor(fakeProcess(778))]).toEqual([5, undefined]);
  nowMs = 600_001;
  expect(rates.estimateFor(fakeProcess(777))).toBeUndefined();
});

test('counts anonymous memory as eligible for post-copy, and counts nothing for an exited process', () => {
  const { lazyBytes } = estimateMemory([fakeProcess(777, process.pid)]);
  expect(lazyBytes).toBeGreaterThan(MIB);
  expect(estimateMemory([fakeProcess(777, 2 ** 22 + 1)])).toEqual({ lazyBytes: 0, eagerBytes: 0 });
});

test('chooses copy if the target reports that post-copy is unavailable', () => {
  const migration = { mode: 'auto', postcopy: 'auto', postcopy_min_mib: 1, copy_within_ms: 20 };
  const agent = {
    config: { migration },
    bandwidth: new Bandwidth(),
    dirtyRates: new DirtyRates(),
    peers: { self: {} },
    criuFeatures: { canPrecopy: () => false },
  } as unknown as AgentContext;
  const chosenMode = (noPostcopyReason: string): string | undefined => {
    const candidate = {
      root: fakeProcess(777),
      processes: [],
      target: 2,
      wanted: 'auto',
      noPostcopyReason,
      isJobLeavingHome: false,
    } as const;
    const choice = chooseModeFor(agent, candidate, { lazyBytes: 100 * MIB, eagerBytes: 0 });
    return choice.ok ? choice.value.mode : choice.error.message;
  };
  expect([chosenMode(''), chosenMode('n2 has no userfaultfd')]).toEqual(['postcopy', 'copy']);
});

test('converts the [migration] table to a policy with sizes in bytes', () => {
  const config = parseConfig(
    '[node]\nid = 1\nname = "n1"\naddress = "a"\n[tls]\nca = "/a"\ncert = "/b"\nkey = "/c"\n[migration]\npostcopy_min_mib = 3\n',
    'krg.toml',
  );
  expect(config.ok && modePolicyFromConfig(config.value)).toEqual({
    mode: 'auto',
    postcopy: 'auto',
    postcopyMinBytes: 3 * MIB,
    copyWithinMs: 20,
  });
});

test('includes the mode and the reason in the journal line', () => {
  const reply = {
    ...alreadyThereResult(2),
    downtimeMs: 41.2,
    totalMs: 90,
    mode: 'copy',
    modeReason: 'requested explicitly',
  };
  expect(formatJournalLine('7 (awk)', 'n2', 'balancing', reply)).toBe(
    '7 (awk) migrated to n2 (balancing), frozen for 41 ms; copy: requested explicitly',
  );
  expect(
    formatJournalLine('7 (awk)', 'n2', 'balancing', {
      ...reply,
      note: 'n2 has not confirmed the resume yet',
    }),
  ).toMatch(/requested explicitly; n2 has not confirmed the resume yet$/);
});

describe('CRIU feature probe', () => {
  let directory: string;
  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), 'krg-features-'));
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  // Probes a fake criu that runs the given shell script. Like the real program, the fake replies with its
  // exit status.
  async function probeFeatures(script: string): Promise<{ has: boolean; notes: string[] }> {
    const command = join(directory, 'criu');
    writeFileSync(command, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    const notes: string[] = [];
    const features = new CriuFeatures([command], { add: (_kind, text) => notes.push(text) }, ['false']);
    expect(features.has(DIRTY_TRACKING)).toBe(false); // not probed yet
    await features.probe();
    return { has: features.has(DIRTY_TRACKING), notes };
  }

  test('enables and logs pre-copy if the kernel tracks dirty pages', async () => {
    expect(await probeFeatures('[ "$*" = "check --feature mem_dirty_track" ]')).toEqual({
      has: true,
      notes: ["pre-copy is available only for root's processes"],
    });
  });

  test.each(['exit 1', 'kill -9 $$'])('disables pre-copy if the probe runs "%s"', async (script) => {
    expect(await probeFeatures(script)).toEqual({
      has: false,
      notes: ['pre-copy is unavailable: the kernel has no dirty page tracking'],
    });
  });
});
