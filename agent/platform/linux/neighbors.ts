// Looks up MAC addresses in the kernel's ARP table. The agent uses the address to identify a machine that
// asks to join the cluster.
import { readFileSync } from 'node:fs';
import { attempt } from './proc/proc';

const ATF_COMPLETE = 2; // ATF_COM: the entry is resolved

/**
 * Returns the MAC address for an IPv4 address, or an empty string if the table has no resolved entry, as for
 * an address that is not on a directly attached network.
 */
export function macOf(address: string): string {
  const lines = attempt(() => readFileSync('/proc/net/arp', 'latin1'))?.split('\n') ?? [];
  const [, , flags, mac = ''] = lines.find((line) => line.startsWith(`${address} `))?.split(/ +/) ?? [];
  return (Number(flags) & ATF_COMPLETE) === 0 ? '' : mac;
}
