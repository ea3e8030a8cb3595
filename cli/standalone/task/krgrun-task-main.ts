// The entry point of `krgrun --task`. The C program krgrun (native/krgrun/main.c) executes this script.
import { krgrunTask } from './krgrun-task';
import { run } from '../tool';

run('krgrun', krgrunTask);
