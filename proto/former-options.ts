// The options and subcommands that krg's commands once had, so that a usage error can name the replacement.

/** By the name of the program and the former word. */
const REPLACEMENTS: ReadonlyMap<string, string> = new Map([
  ['krgadm --most-nodes', 'use --max-nodes'],
  ['krgadm --ask', 'use --request'],
  [
    'krgadm --host',
    'use --worker if you trust the machine, because krg does not defend against a hostile member',
  ],
  [
    'krgadm --untrusted',
    'use --worker if you trust the machine, because krg does not defend against a hostile member',
  ],
  ['krglab --most-nodes', 'use --max-nodes'],
  ['krglab --lost-after', 'use --dead-after'],
  ['krglab cut', 'use partition'],
  ['mosmon --utilisation', 'use --utilization'],
]);

/** Returns a replacement for commander's `message` if the message rejects a former word of `program`. */
export function describeFormerOption(program: string, message: string): string | undefined {
  const [, word = ''] = /unknown (?:option|command) '([^'=]+)/.exec(message) ?? [];
  const advice = REPLACEMENTS.get(`${program} ${word}`);
  return advice === undefined ? undefined : `${word} was replaced: ${advice}`;
}
