// Original file: proto/scheduling.proto

import type { LoadReport as _krg_LoadReport, LoadReport__Output as _krg_LoadReport__Output } from '../krg/LoadReport';

export interface ReserveReply {
  'granted'?: (boolean);
  'runnable'?: (number | string);
  /**
   * the kind of the refusal: busy or no-room
   */
  'code'?: (string);
  'reason'?: (string);
  /**
   * its own, and nodes that have room as far as it knows
   */
  'news'?: (_krg_LoadReport)[];
}

export interface ReserveReply__Output {
  'granted': (boolean);
  'runnable': (number);
  /**
   * the kind of the refusal: busy or no-room
   */
  'code': (string);
  'reason': (string);
  /**
   * its own, and nodes that have room as far as it knows
   */
  'news': (_krg_LoadReport__Output)[];
}
