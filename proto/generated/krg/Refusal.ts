// Original file: proto/common.proto


/**
 * An expected failure (proto/errors.ts). `sentence` is the message that the user sees.
 */
export interface Refusal {
  /**
   * one of REFUSAL_KINDS
   */
  'kind'?: (string);
  'sentence'?: (string);
  /**
   * a target that declined because it is too loaded: how many runnable tasks it has
   */
  'runnable'?: (number | string);
  /**
   * a key of REFUSALS (proto/refusals/), or empty
   */
  'code'?: (string);
  /**
   * the message without its context prefix, or empty
   */
  'detail'?: (string);
}

/**
 * An expected failure (proto/errors.ts). `sentence` is the message that the user sees.
 */
export interface Refusal__Output {
  /**
   * one of REFUSAL_KINDS
   */
  'kind': (string);
  'sentence': (string);
  /**
   * a target that declined because it is too loaded: how many runnable tasks it has
   */
  'runnable': (number);
  /**
   * a key of REFUSALS (proto/refusals/), or empty
   */
  'code': (string);
  /**
   * the message without its context prefix, or empty
   */
  'detail': (string);
}
