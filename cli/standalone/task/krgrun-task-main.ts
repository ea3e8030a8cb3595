// krgrun --task as a program; native/krgrun/main.c becomes it.
import { krgrunTask } from './krgrun-task';
import { run } from '../tool';

run('krgrun', krgrunTask);
