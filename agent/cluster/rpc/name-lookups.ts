// Keeps the host names of untrusted nodes and rootless agents from holding up all name resolution. Node.js runs at
// most two lookups at a time, and cannot cancel a lookup. Such a member chooses its own address, and so can name a
// host whose DNS server never answers. The names of such members are therefore resolved one after another.
// That DNS server can also return thousands of addresses, so every answer is truncated.
import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { isIP } from 'node:net';
import { isTrustedKind, type ClusterNode } from './member-names';

type Answer = LookupAddress | LookupAddress[];
type Lookup = (name: string, options: LookupOptions) => Promise<Answer>;
type Members = () => readonly ClusterNode[];
type Callback = (error: Error | null, address?: string | LookupAddress[], family?: number) => void;

// grpc-js and `net` try every address of a name, on the main thread and at no cost to the member's budget.
const MAX_ADDRESSES_PER_FAMILY = 4;

/** Resolves the names of restricted members one at a time. Concurrent callers share a name's lookup. */
export class RestrictedLookups {
  private readonly pending = new Map<string, Promise<Answer>>();
  private last: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly members: Members,
    private readonly resolve: Lookup,
  ) {}

  /** Returns whether only restricted members have this host name. */
  covers(name: string): boolean {
    const holders = isIP(name) === 0 ? this.members().filter(({ address }) => address === name) : [];
    return holders.length > 0 && !holders.some(isTrustedKind);
  }

  /** Rejects without a lookup if the member has announced another address by the time of its turn. */
  lookup(name: string, options: LookupOptions): Promise<Answer> {
    const key = JSON.stringify([name, options]);
    const shared = this.pending.get(key);
    if (shared !== undefined) return shared;
    const answer = this.last
      .then(() => {
        if (this.members().some(({ address }) => address === name)) return this.resolve(name, options);
        throw Object.assign(new Error(`${name} is no longer a member's address`), { code: 'ENOTFOUND' });
      })
      .finally(() => this.pending.delete(key));
    this.pending.set(key, answer);
    this.last = answer.catch(() => undefined);
    return answer;
  }
}

const original = { lookup: dns.lookup, lookupAsync: dns.promises.lookup };

// The limit is per family, because a node listens on IPv4, and the IPv6 addresses may come first.
function truncate(answer: Answer): Answer {
  if (!Array.isArray(answer)) return answer;
  const firstOf = (family: number): LookupAddress[] =>
    answer.filter((entry) => entry.family === family).slice(0, MAX_ADDRESSES_PER_FAMILY);
  const kept = new Set([...firstOf(4), ...firstOf(6)]);
  return answer.filter((entry) => kept.has(entry));
}

/**
 * Routes this process's lookups of restricted members' names, in grpc-js and `net` too, through one queue.
 * Truncates the answer for any name, because a member can give up its name while a client still uses the name.
 *
 * @param resolve the system's resolver
 */
export function installLookupQueue(members: Members, resolve: Lookup = original.lookupAsync): void {
  const queue = new RestrictedLookups(members, resolve);
  const lookup = (name: string, options: LookupOptions = {}): Promise<Answer> =>
    (queue.covers(name) ? queue.lookup(name, options) : resolve(name, options)).then(truncate);
  dns.promises.lookup = lookup as typeof dns.promises.lookup;
  // `net.connect` always passes options.
  dns.lookup = ((name: string, options: LookupOptions, done?: Callback) => {
    if (done === undefined || (options.all !== true && !queue.covers(name)))
      return original.lookup(name, options, done as Callback);
    lookup(name, options).then(
      (found) => (Array.isArray(found) ? done(null, found) : done(null, found.address, found.family)),
      done,
    );
  }) as typeof dns.lookup;
}
