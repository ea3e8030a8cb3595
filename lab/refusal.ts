// Refusals of the lab as exceptions: starting a lab is a long row of steps, and each that fails passes
// through the same cleaning up. main.ts turns them into an exit status.
import type { Refusal, Result } from '../proto/errors';

/** An expected failure on its way up. `message` is the sentence the user sees. */
export class LabRefusal extends Error {
  constructor(readonly refusal: Refusal) {
    super(refusal.message);
  }
}

/** The value, or its refusal thrown. */
export function unwrap<T>(result: Result<T>): T {
  if (!result.ok) throw new LabRefusal(result.error);
  return result.value;
}
