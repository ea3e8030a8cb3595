// Original file: proto/peer.proto


export interface MarkRequest {
  'port'?: (number);
  /**
   * of the transfer
   */
  'token'?: (string);
  /**
   * of a job: files that it has open to read and write, which its home copies now
   */
  'rewritten'?: (string)[];
}

export interface MarkRequest__Output {
  'port': (number);
  /**
   * of the transfer
   */
  'token': (string);
  /**
   * of a job: files that it has open to read and write, which its home copies now
   */
  'rewritten': (string)[];
}
