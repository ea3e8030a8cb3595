// Rebuilds an untrusted node's machine-wide /proc files from bounded numbers. totals.ts adds these files to those
// of the other nodes, and ps or top exits if one line of the result is malformed.
import { readMachineText } from '../../platform/linux/proc/view-files';

// Enough for 512 CPUs. Every view parses the files again, outside the sender's budget.
const MAX_CPUINFO = { lines: 16_384, columns: 4096 };
const MAX_TEXT = { lines: 1024, columns: 256 };
// The sum over all nodes fits into 64 bits, and JavaScript prints that sum without an exponent.
const INTEGER = /^\d{1,16}$/;
const DECIMAL = /^\d{1,12}\.\d\d$/;
const CPU_NAME = /^cpu\d{0,4}$/;
const CPU_FIELDS = 10; // from `user` to `guest_nice` in proc(5)
const STAT_COUNTER = /^(intr|ctxt|btime|processes|procs_running|procs_blocked|softirq)$/;

const localTexts = new Map<string, string>();

/**
 * Returns a well-formed version of the file `name`, in which an invalid number is 0 and unknown lines are absent.
 * cpuinfo is free text, and is only truncated.
 */
export function rebuildMachineText(name: string, text: string): string {
  const limit = name === 'cpuinfo' ? MAX_CPUINFO : MAX_TEXT;
  const lines = text.split('\n', limit.lines).map((line) => line.slice(0, limit.columns));
  if (name === 'cpuinfo') return `${lines.join('\n').trimEnd()}\n\n`;
  const rows = lines.map((line) => line.split(/[ /]+/, 1 + CPU_FIELDS));
  const [first = []] = rows;
  switch (name) {
    case 'stat':
      return rows.map(rebuildStatLine).join('');
    case 'uptime':
      return `${decimal(first[0])} ${decimal(first[1])}\n`;
    case 'loadavg': {
      const averages = [first[0], first[1], first[2]].map(decimal).join(' ');
      return `${averages} ${integer(first[3])}/${integer(first[4])} ${integer(first[5])}\n`;
    }
    case 'meminfo':
    case 'vmstat':
      return fillLocalText(name, new Map(rows.map(([key = '', value]) => [key, value])));
    default:
      return '';
  }
}

function rebuildStatLine([key = '', ...values]: readonly string[]): string {
  if (STAT_COUNTER.test(key)) return `${key} ${integer(values[0])}\n`;
  if (!CPU_NAME.test(key)) return '';
  const ticks = Array.from({ length: CPU_FIELDS }, (_none, index) => integer(values[index]));
  return `${key === 'cpu' ? 'cpu ' : key} ${ticks.join(' ')}\n`;
}

// Puts the values into this node's own lines. procps reads only the start of meminfo, so invented lines could
// displace the real ones.
function fillLocalText(name: string, values: ReadonlyMap<string, string | undefined>): string {
  const template = localTexts.get(name) || readMachineText(name);
  localTexts.set(name, template);
  return template.replace(/^(\S+) ( *\d+)/gm, (_line, key: string, local: string) => {
    const width = name === 'meminfo' ? local.length : 0;
    return `${key} ${integer(values.get(key)).padStart(width)}`;
  });
}

const integer = (text = ''): string => (INTEGER.test(text) ? text : '0');
const decimal = (text = ''): string => (DECIMAL.test(text) ? text : '0.00');
