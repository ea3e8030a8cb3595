// The entry point of the helper process that the preload library krg-steer.so starts beside top or htop under
// krgtop. See steer.ts.
import { steer } from './steer';
import { run } from '../tool';

run('krgtop', (_argv, terminal) => steer(process.stdin, terminal));
