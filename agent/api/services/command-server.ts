// Runs the commands that only ask and print for whoever types them (native/command): to start Node.js for one takes thirty
// times as long. docs/native-protocol.md has what is said.
import type { Socket } from 'node:net';
import { formatError, NeedsStandaloneProcess, type Terminal, type Tool } from '../../../cli/in-agent/command';
import { createAgentClient, type LocalAgent } from '../../../cli/in-agent/agent-client';
import type { Caller } from '../../platform/native/peer-credentials';
import { RequestBudget } from '../../cluster/rpc/request-budget';
import { userNames } from '../../platform/linux/user-names';
import { createInProcessClient } from './in-process-client';
import { limitExpensiveCalls } from './expensive-calls';
import { actorOf, type ServiceFactory } from './local-service';

/** Of a message, before its text. */
const MESSAGE_TYPE = { alive: 'a', out: 'o', error: 'e', status: 's', useOwnProcess: 'x' } as const;
const HEARTBEAT_INTERVAL_MS = 1000; // krg-command gives up after five
// What takes the agent's own time has bounds: more is for a process of its own.
const MAX_REQUEST_BYTES = 512; // bytes; a list of columns is as wide as this
const MAX_REPLY_BYTES = 1 << 20; // bytes; some 5,000 processes
const LIST_METHODS = /^(ListProcesses|Log|Inventories)$/; // what may be long, and can be asked for again
// To make a table of them takes eight times what it takes to read as many bytes. A user has one or two a second.
const FORMATTING_COST_FACTOR = 8;
const BACKOFF_MS = 2000;
const CLIENT_READ_TIMEOUT_MS = 60_000; // to read what was said

/** What krg-command says before the arguments. */
interface CommandRequest {
  readonly columns: number | undefined;
  readonly rows: number | undefined;
  readonly parentPid: number;
  readonly name: string;
  readonly argv: readonly string[];
}

export class CommandServer {
  private readonly budget = new RequestBudget();
  private readonly formattingBudget = new RequestBudget();
  /** Until when (monotonic, ms) a user who asked too much uses processes of his own for everything. */
  private readonly backoffUntilMs = new Map<number, number>();

  constructor(
    private readonly factories: ServiceFactory,
    private readonly socketPath: string,
  ) {}

  /** Says why nothing is run for somebody who has too many connections. */
  refuse(socket: Socket, reason: string): void {
    socket.write(encodeMessage(MESSAGE_TYPE.alive));
    socket.write(encodeMessage(MESSAGE_TYPE.error, `krg: ${reason}\n`));
    socket.end(encodeMessage(MESSAGE_TYPE.status, '1'));
  }

  /** Runs one command. */
  serve(socket: Socket, caller: Caller): void {
    socket.write(encodeMessage(MESSAGE_TYPE.alive)); // a request is sent to an agent that answers, to no other
    const heartbeatTimer = setInterval(
      () => socket.write(encodeMessage(MESSAGE_TYPE.alive)),
      HEARTBEAT_INTERVAL_MS,
    );
    const end = (output: Buffer): void => {
      clearInterval(heartbeatTimer);
      socket.setTimeout(CLIENT_READ_TIMEOUT_MS, () => socket.destroy()).end(output);
    };
    socket.once('close', () => clearInterval(heartbeatTimer));
    readRequest(socket)
      .then((request) =>
        request === undefined
          ? [encodeMessage(MESSAGE_TYPE.useOwnProcess)]
          : this.run(request, socket, caller),
      )
      .then((output) => end(Buffer.concat(output)))
      .catch(() => socket.destroy()); // whoever asked has ended
  }

  // Nothing is said before all is done, so that a command that needs a process of its own can begin anew.
  private async run(request: CommandRequest, socket: Socket, caller: Caller): Promise<readonly Buffer[]> {
    const { name, argv } = request;
    const output: Buffer[] = [];
    const emit = (kind: string, text: string): void => void output.push(encodeMessage(kind, text));
    const command = loadCommands().get(name);
    if (command === undefined || performance.now() < (this.backoffUntilMs.get(caller.uid) ?? 0))
      return [encodeMessage(MESSAGE_TYPE.useOwnProcess)];
    let abort: (error: Error) => void = () => undefined;
    const aborted = new Promise<never>((_resolve, reject) => (abort = reject));
    const agent = this.connectInProcess(socket, caller, (method, bytes) => {
      if (!LIST_METHODS.test(method)) return true;
      const isAffordable =
        bytes <= MAX_REPLY_BYTES &&
        this.formattingBudget.trySpend(caller.uid, FORMATTING_COST_FACTOR * bytes, performance.now());
      if (!isAffordable) {
        if (caller.uid !== 0) this.backoffUntilMs.set(caller.uid, performance.now() + BACKOFF_MS);
        abort(new NeedsStandaloneProcess());
      }
      return isAffordable;
    });
    const terminal: Terminal = {
      print: (text) => emit(MESSAGE_TYPE.out, text),
      printError: (reason) => emit(MESSAGE_TYPE.error, formatError(name, reason)),
      warn: (text) => emit(MESSAGE_TYPE.error, text),
      columns: request.columns,
      rows: request.rows,
      pid: actorOf(caller).pid,
      parentPid: request.parentPid,
      readUsers: userNames,
      withAgent: (callback) => callback(agent),
      standalone: () => {
        throw new NeedsStandaloneProcess();
      },
    };
    try {
      emit(MESSAGE_TYPE.status, String(await Promise.race([command(argv, terminal), aborted])));
      return output;
    } catch (error) {
      if (error instanceof NeedsStandaloneProcess) return [encodeMessage(MESSAGE_TYPE.useOwnProcess)];
      terminal.printError(
        `internal error in ${name}: ${error instanceof Error ? error.message : String(error)}`,
      );
      emit(MESSAGE_TYPE.status, '1');
      return output;
    }
  }

  private connectInProcess(
    socket: Socket,
    caller: Caller,
    isAffordable: (method: string, bytes: number) => boolean,
  ): LocalAgent {
    const disconnected = new Promise<void>((resolve) => socket.once('close', () => resolve()));
    const [boundService] = this.factories(caller, disconnected);
    if (boundService === undefined) throw new Error('no local service is registered');
    const client = createInProcessClient(
      this.budget.withRateLimit(limitExpensiveCalls(boundService, caller.uid), caller.uid),
      `user ${caller.uid}`,
      disconnected,
      isAffordable,
    );
    return createAgentClient(client, this.socketPath);
  }
}

let loadedCommands: ReadonlyMap<string, Tool> | undefined;

// Loaded when somebody first types one: an agent starts without them.
function loadCommands(): ReadonlyMap<string, Tool> {
  loadedCommands ??= // oxlint-disable-next-line typescript/no-require-imports
    (require('../../../cli/in-agent/agent-commands') as typeof import('../../../cli/in-agent/agent-commands'))
      .COMMANDS;
  return loadedCommands;
}

/** A message: its length (u32, little-endian), what it is, and a text. */
function encodeMessage(kind: string, text = ''): Buffer {
  const payload = Buffer.from(kind + text);
  const length = Buffer.alloc(4);
  length.writeUInt32LE(payload.length, 0);
  return Buffer.concat([length, payload]);
}

/** Resolves with undefined when it is longer than an agent reads. */
async function readRequest(socket: Socket): Promise<CommandRequest | undefined> {
  const requestText = await readMessage(socket);
  if (requestText === undefined) return undefined;
  const [columns = '', rows = '', parentPid = '', name = '', ...argv] = requestText.split('\0').slice(0, -1);
  const parseDimension = (text: string): number | undefined =>
    /^[1-9]\d{0,4}$/.test(text) ? Number(text) : undefined;
  return {
    columns: parseDimension(columns),
    rows: parseDimension(rows),
    parentPid: Number(parentPid) || 0,
    name,
    argv,
  };
}

function readMessage(socket: Socket): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    let received: Buffer = Buffer.alloc(0);
    socket.once('close', () => reject(new Error('the client closed the connection')));
    socket.on('data', (bytes: Buffer) => {
      if (received.length > MAX_REQUEST_BYTES) return;
      received = Buffer.concat([received, bytes]);
      if (received.length < 4) return;
      const length = received.readUInt32LE(0);
      if (length > MAX_REQUEST_BYTES) resolve(undefined);
      else if (received.length >= 4 + length) resolve(received.toString('utf8', 4, 4 + length));
    });
  });
}
