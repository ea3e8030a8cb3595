// Runs work whose size a user chooses in worker threads, which have a heap limit and a
// deadline. The agent's main thread stays responsive meanwhile. worker-jobs.ts is the workers' side.
import { Worker } from 'node:worker_threads';
import { KeyedMutex } from './keyed-mutex';
import { settle, unwrap, type Cloneable, type FromWorker, type ToWorker } from './worker-jobs';

// The agent's own --max-old-space-size has the same value, and takes precedence (config/node-flags.ts).
const HEAP_MIB = 512;
const POLL_INTERVAL_MS = 20;

export interface WorkerOptions {
  /** The file of the workers' entry point, which calls `serveJobs`. */
  readonly script: string;
  /** Limits each job, including the wait for the owner's earlier jobs. */
  readonly timeoutMs: number;
  /** How long a worker waits for its owner's next job. Starting a worker takes some hundred milliseconds. */
  readonly idleMs: number;
  /** Builds the error for a job that exceeds a limit. `limit` is a quantity, such as "30 s". */
  readonly limitError: (limit: string) => Error;
}

interface JobRequest<Job, Calls> {
  /** Called when the job's turn has come. */
  readonly build: () => Cloneable<Job> | Promise<Cloneable<Job>>;
  /** The functions of the main thread that the job may call. */
  readonly calls: Calls;
  /** Polled. An error cancels the job, and becomes the job's result. */
  readonly whyCanceled?: () => Error | undefined;
}

/** Runs one job at a time for each owner, which is a user or a node. Owners never wait for each other. */
export class WorkerPool<Job, Result, Calls extends object = object> {
  private readonly turns = new KeyedMutex();
  private readonly idle = new Map<number, { readonly worker: Worker; readonly timer: NodeJS.Timeout }>();

  constructor(private readonly options: WorkerOptions) {}

  /** Resolves with the job's result. Rejects if the job throws, is canceled, or exceeds a limit. */
  async run(owner: number, request: JobRequest<Job, Calls>): Promise<Result> {
    const { timeoutMs, limitError } = this.options;
    const deadlineMs = performance.now() + timeoutMs;
    const whyStopped = (): Error | undefined =>
      request.whyCanceled?.() ??
      (performance.now() > deadlineMs ? limitError(`${timeoutMs / 1000} s`) : undefined);
    let timer: NodeJS.Timeout | undefined;
    const stopped = new Promise<never>((_resolve, reject) => {
      timer = setInterval(() => {
        const error = whyStopped();
        if (error !== undefined) reject(error);
      }, POLL_INTERVAL_MS);
    });
    const finished = this.turns.runExclusive(owner, () => {
      const error = whyStopped();
      return error === undefined ? this.runInTurn(owner, request, stopped) : Promise.reject(error);
    });
    try {
      return await Promise.race([finished, stopped]);
    } finally {
      clearInterval(timer);
    }
  }

  // A worker that is blocked in the kernel cannot be terminated, and keeps its owner's turn. An owner therefore
  // never has more than one thread.
  private async runInTurn(
    owner: number,
    { build, calls }: JobRequest<Job, Calls>,
    stopped: Promise<never>,
  ): Promise<Result> {
    const job = await build();
    const worker = this.takeIdle(owner) ?? this.start();
    let isReusable = false;
    try {
      const result = await Promise.race([this.exchange(worker, job, calls), stopped]);
      isReusable = this.options.idleMs > 0;
      return result;
    } finally {
      if (isReusable) this.keepIdle(owner, worker);
      else await worker.terminate();
    }
  }

  private exchange(worker: Worker, job: unknown, calls: Calls): Promise<Result> {
    const send = (message: ToWorker): void => worker.postMessage(message);
    return new Promise<unknown>((resolve, reject) => {
      worker.removeAllListeners('message').removeAllListeners('error');
      worker.on('error', (error: NodeJS.ErrnoException) =>
        reject(
          error.code === 'ERR_WORKER_OUT_OF_MEMORY'
            ? this.options.limitError(`${HEAP_MIB} MiB of memory`)
            : error,
        ),
      );
      worker.on('message', (message: FromWorker) => {
        if (!('call' in message)) return resolve(unwrap(message));
        const { call, name, args } = message;
        const callee = calls[name as keyof Calls] as (...values: readonly unknown[]) => unknown;
        void settle(() => callee(...args)).then((outcome) => send({ call, outcome }));
      });
      send({ job });
    }) as Promise<Result>;
  }

  private start(): Worker {
    const worker = new Worker(this.options.script, {
      execArgv: [],
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MIB },
    });
    worker.once('exit', () => {
      for (const [owner, entry] of this.idle) if (entry.worker === worker) this.takeIdle(owner);
    });
    return worker;
  }

  private keepIdle(owner: number, worker: Worker): void {
    const timer = setTimeout(() => void this.takeIdle(owner)?.terminate(), this.options.idleMs).unref();
    this.idle.set(owner, { worker, timer });
    worker.unref();
  }

  private takeIdle(owner: number): Worker | undefined {
    const entry = this.idle.get(owner);
    this.idle.delete(owner);
    clearTimeout(entry?.timer);
    return entry?.worker;
  }
}
