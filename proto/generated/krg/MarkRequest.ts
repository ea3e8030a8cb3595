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
  /**
   * of its environment, NAME=VALUE: those that say where temporary files are
   */
  'variables'?: (string)[];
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
  /**
   * of its environment, NAME=VALUE: those that say where temporary files are
   */
  'variables': (string)[];
}
