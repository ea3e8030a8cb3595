// The entry point of `krgrun --task`. The C program krgrun (native/commands/krgrun/main.c) executes this script.
import { krgrunTask } from './krgrun-task';
import { run } from '../tool';

run('krgrun', krgrunTask);
