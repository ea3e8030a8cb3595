// Limits the time that the agent spends on CRIU's images (image-format.ts). A user's CRIU or an untrusted node can
// write many images that are each within the size limits, and can repeat a failed migration at will. The unit of
// work is the cost of decoding one field. The dump of a process with 4000 threads took about a million units.
import { TokenBucket } from '../daemon/token-bucket';

/** The work that every turn of the event loop may do, so that an attack does not fail ordinary migrations. */
export const GUARANTEED_WORK_PER_TURN = 256 << 10;
export const MAX_WORK_PER_TURN = 4 << 20;
// The work above the guarantee comes from a token bucket. A large tree is edited in several turns.
const BURST_WORK = 2 * MAX_WORK_PER_TURN;
const REFILL_WORK_PER_MS = 256;

/** The token bucket of one thread. All times are monotonic milliseconds. */
export class ImageWorkBudget {
  private readonly bucket = new TokenBucket({ capacity: BURST_WORK, refillPerMs: REFILL_WORK_PER_MS });
  private turnStartMs = 0;

  /** Returns the work that a turn may do if the turn starts at `nowMs`. */
  startTurn(nowMs: number): number {
    this.turnStartMs = nowMs;
    return Math.min(MAX_WORK_PER_TURN, GUARANTEED_WORK_PER_TURN + this.bucket.balance(nowMs));
  }

  /** Deducts the work that the turn has done. Never overdraws the bucket, which would reduce the guarantee. */
  endTurn(work: number): void {
    const extraWork = Math.max(0, work - GUARANTEED_WORK_PER_TURN);
    this.bucket.take(Math.min(extraWork, this.bucket.balance(this.turnStartMs)), this.turnStartMs);
  }
}

const budget = new ImageWorkBudget();
let [workInTurn, allowedWork] = [0, 0];

function endTurn(): void {
  budget.endTurn(workInTurn);
  workInTurn = 0;
}

/** Counts work on an image. @throws if the current turn of the event loop has exceeded its limit */
export function chargeImageWork(work: number): void {
  if (workInTurn === 0) {
    allowedWork = budget.startTurn(performance.now());
    setImmediate(endTurn);
  }
  workInTurn += work;
  if (workInTurn <= allowedWork) return;
  const advice =
    allowedWork < MAX_WORK_PER_TURN ? ' so soon after other large images; try again in a minute' : '';
  throw new Error(`the CRIU images have too many entries and fields to edit${advice}`);
}
