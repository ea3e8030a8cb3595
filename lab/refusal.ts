// Refusals (expected failures with a message for the user) as exceptions, for krglab. Starting a lab takes
// many steps, and exceptions let every failed step reach the same cleanup. main.ts turns the exceptions into
// an exit status.
import type { Refusal, Result } from '../proto/errors';

/** An expected failure, thrown as an exception. `message` is shown to the user. */
export class LabRefusal extends Error {
  constructor(readonly refusal: Refusal) {
    super(refusal.message);
  }
}

/** Returns the value of a result, or throws the result's refusal as a `LabRefusal`. */
export function unwrap<T>(result: Result<T>): T {
  if (!result.ok) throw new LabRefusal(result.error);
  return result.value;
}
