// The kernel's table of who is in the same network.
import { readFileSync } from 'node:fs';
import { attempt } from './proc/proc';

const ATF_COMPLETE = 2; // the flag of an entry that was answered

/** The MAC address behind an IPv4 address, as the kernel last heard it; empty: it is not in a network of this machine. */
export function macOf(address: string): string {
  const lines = attempt(() => readFileSync('/proc/net/arp', 'latin1'))?.split('\n') ?? [];
  const [, , flags, mac = ''] = lines.find((line) => line.startsWith(`${address} `))?.split(/ +/) ?? [];
  return (Number(flags) & ATF_COMPLETE) === 0 ? '' : mac;
}
