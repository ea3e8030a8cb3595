// The entry point of the worker thread that edits the images of a tainted tree; see prepare-images.ts.
import { parentPort, workerData } from 'node:worker_threads';
import { editImages, type ImageJob } from './prepare-images';

// A rejection ends the worker, and reaches the main thread as the worker's `error` event.
void editImages(workerData as ImageJob).then((prepared) => parentPort?.postMessage(prepared));
