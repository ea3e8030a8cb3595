// What krg-steer.so starts beside top and htop.
import { steer } from './steer';
import { run } from '../tool';

run('krgtop', (_argv, terminal) => steer(process.stdin, terminal));
