// Lets the garbage collector free closed HTTP/2 sessions. Node.js keeps the callback of a SETTINGS frame until the
// peer acknowledges the frame. The callback refers to its session, so a peer could leak one session per connection.
import { connect } from 'node:http2';
import { PassThrough } from 'node:stream';

type Callback = (...args: unknown[]) => void;

interface NativeSession {
  settingsCallbacks?: Callback[];
  settings: (this: NativeSession, callback: Callback) => boolean;
}

// A separate function, so that the closure cannot capture the session.
function callWeakly(reference: WeakRef<Callback>): Callback {
  return (...args) => reference.deref()?.(...args);
}

/** Gives every later native session of this process only weak references to those callbacks. Call once. */
export function releaseClosedSessions(): void {
  const sample = connect('http://localhost', { createConnection: () => new PassThrough() });
  const key = Object.getOwnPropertySymbols(sample).find(({ description }) => description === 'kHandle');
  if (key === undefined) throw new Error('this version of Node.js hides its native HTTP/2 sessions');
  const prototype = Object.getPrototypeOf(Reflect.get(sample, key)) as NativeSession;
  sample.on('error', () => undefined).destroy();
  const { settings } = prototype;
  prototype.settings = function (callback) {
    (this.settingsCallbacks ??= []).push(callback);
    return settings.call(this, callWeakly(new WeakRef(callback)));
  };
}
