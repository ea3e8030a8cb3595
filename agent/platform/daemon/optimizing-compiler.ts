// Decides when V8's optimizing compiler works. Almost no code in the agent is hot enough to repay the compilation,
// which competes with CRIU for the CPU. The exception is the forwarding of bulk data.
import { setFlagsFromString } from 'node:v8';

// The bytes of bytecode that a function executes between two of V8's decisions about optimizing it.
const DEFAULT_BUDGET = 67_584;
const RELUCTANT_BUDGET = 1_000_000;
const BURST_MS = 1000;

let burstEnd: NodeJS.Timeout | undefined;

function setInterruptBudget(bytes: number): void {
  // Only V8 11.3 (Node.js 20) has this flag, and an unknown flag would be fatal.
  if (process.versions.v8.startsWith('11.3.')) setFlagsFromString(`--interrupt-budget=${bytes}`);
}

/** Makes V8 optimize only very hot functions. */
export function optimizeReluctantly(): void {
  burstEnd = undefined;
  setInterruptBudget(RELUCTANT_BUDGET);
}

/** Lets V8 optimize as it does by default, until `BURST_MS` after the last call. */
export function optimizeForBurst(): void {
  if (burstEnd !== undefined) return void burstEnd.refresh();
  setInterruptBudget(DEFAULT_BUDGET);
  burstEnd = setTimeout(optimizeReluctantly, BURST_MS).unref();
}
