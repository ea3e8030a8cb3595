// The entry point of the worker thread that edits the images of a tainted tree; see prepare-images.ts.
import { serveJobs } from '../../platform/daemon/worker-jobs';
import { editImages } from './prepare-images';

serveJobs(editImages);
