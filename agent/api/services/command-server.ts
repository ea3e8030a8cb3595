// Runs simple commands, which only query the agent and print, inside the agent on behalf of the small C
// client krg-command (native/commands/command). Starting Node.js for such a command would take thirty times as long.
// The wire protocol is defined in proto/native/control.proto.
import type { Socket } from 'node:net';
import { formatError, NeedsStandaloneProcess, type Terminal, type Tool } from '../../../cli/in-agent/command';
import { createAgentClient, type LocalAgent } from '../../../cli/in-agent/agent-client';
import {
  decodeControl,
  encodeControl,
  type CommandRequest__Output as CommandRequest,
} from '../../platform/wire/control';
import { encodeFrame, FRAME, FrameReader, HEADER_BYTES } from '../../platform/wire/frames';
import type { LocalCaller } from '../../platform/native/peer-credentials';
import { userNames } from '../../platform/linux/user-names';
import { guardCaller } from './caller-guard';
import { createInProcessClient } from './in-process-client';
import { actorOf, type ServiceFactory } from './local-service';
import { permitsStatusLine } from '../../../cli/in-agent/progress';

const HEARTBEAT_INTERVAL_MS = 1000; // krg-command gives up after 5 s of silence
// These limits bound the time that a command takes from the agent. A command that exceeds a limit is told to
// run in its own Node.js process instead.
const MAX_REQUEST_BYTES = 512; // enough for a long list of columns
const MAX_REPLY_BYTES = 1 << 20; // about 5,000 processes
const MAX_LISTED_PROCESSES = 5000;
const LIST_METHODS = /^(ListProcesses|Log|Inventories)$/; // calls with large replies that are safe to repeat
const CLIENT_TIMEOUT_MS = 60_000; // for the client to send its request, and to read the output

export class CommandServer {
  constructor(
    private readonly factories: ServiceFactory,
    private readonly socketPath: string,
    private readonly countProcesses: () => number = () => 0,
  ) {}

  /** Rejects a connection from a user who has too many connections, by sending `reason` and exit status 1. */
  refuse(socket: Socket, reason: string): void {
    socket.write(encodeFrame(FRAME.heartbeat));
    socket.write(encodeText(FRAME.stderr, `krg: ${reason}\n`));
    socket.end(encodeExit(1));
  }

  /**
   * Sends the command of a user who may not use krg to its own process. There, `--help` works, and any request
   * gets the reason from the agent's gRPC socket.
   */
  deny(socket: Socket): void {
    socket.write(encodeFrame(FRAME.heartbeat));
    socket.end(encodeFrame(FRAME.runStandalone)).resume();
  }

  /** Reads one command from the connection, runs the command and sends its output. */
  serve(socket: Socket, caller: LocalCaller): void {
    // The client sends its request only after the agent has shown that it is responsive.
    socket.write(encodeFrame(FRAME.heartbeat));
    const heartbeatTimer = setInterval(
      () => sendIfIdle(socket, encodeFrame(FRAME.heartbeat)),
      HEARTBEAT_INTERVAL_MS,
    );
    const end = (output: Buffer): void => {
      clearInterval(heartbeatTimer);
      socket.setTimeout(CLIENT_TIMEOUT_MS, () => socket.destroy()).end(output);
    };
    socket.once('close', () => clearInterval(heartbeatTimer));
    readRequest(socket)
      .then((request) =>
        request === undefined ? [encodeFrame(FRAME.runStandalone)] : this.run(request, socket, caller),
      )
      .then((output) => end(Buffer.concat(output)))
      .catch(() => socket.destroy()); // the client has gone
  }

  // Runs the command and returns its buffered output. Nothing is sent earlier, so that a command that turns
  // out to need its own process can start over there without duplicate output.
  private async run(
    request: CommandRequest,
    socket: Socket,
    caller: LocalCaller,
  ): Promise<readonly Buffer[]> {
    const { name, args: argv } = request;
    const output: Buffer[] = [];
    const emit = (type: number, text: string): void => void output.push(encodeText(type, text));
    const command = loadCommands().get(name);
    if (command === undefined || this.needsOwnProcess(name)) return [encodeFrame(FRAME.runStandalone)];
    let abort: (error: Error) => void = () => undefined;
    const aborted = new Promise<never>((_resolve, reject) => (abort = reject));
    const agent = this.connectInProcess(socket, caller, (method, bytes) => {
      const isAffordable = !LIST_METHODS.test(method) || bytes <= MAX_REPLY_BYTES;
      if (!isAffordable) abort(new NeedsStandaloneProcess());
      return isAffordable;
    });
    // The empty text erases the line, and so must not be dropped.
    const showStatus = (text: string): void => {
      const frame = encodeText(FRAME.statusLine, text);
      if (text === '' && socket.writable) socket.write(frame);
      else sendIfIdle(socket, frame);
    };
    const terminal: Terminal = {
      print: (text) => emit(FRAME.stdout, text),
      printError: (reason) => emit(FRAME.stderr, formatError(name, reason)),
      warn: (text) => emit(FRAME.stderr, text),
      // Sent immediately, unlike other output. The client draws the line if its stderr is a terminal.
      showStatus: permitsStatusLine(argv) ? showStatus : undefined,
      columns: toDimension(request.columns),
      rows: toDimension(request.rows),
      pid: actorOf(caller).pid,
      parentPid: request.parentPid,
      readUsers: userNames,
      withAgent: (callback) => callback(agent),
      standalone: () => {
        throw new NeedsStandaloneProcess();
      },
    };
    try {
      output.push(encodeExit(await Promise.race([command(argv, terminal), aborted])));
      return output;
    } catch (error) {
      if (error instanceof NeedsStandaloneProcess) return [encodeFrame(FRAME.runStandalone)];
      terminal.printError(
        `internal error in ${name}: ${error instanceof Error ? error.message : String(error)}`,
      );
      output.push(encodeExit(1));
      return output;
    }
  }

  // A listing that turns out to be too large would be made twice.
  private needsOwnProcess(name: string): boolean {
    return name === 'krgps' && this.countProcesses() > MAX_LISTED_PROCESSES;
  }

  private connectInProcess(
    socket: Socket,
    caller: LocalCaller,
    isAffordable: (method: string, bytes: number) => boolean,
  ): LocalAgent {
    const disconnected = new Promise<void>((resolve) => socket.once('close', () => resolve()));
    const [boundService] = this.factories(caller, disconnected);
    if (boundService === undefined) throw new Error('no local service is registered');
    const client = createInProcessClient(
      guardCaller(boundService, caller),
      `user ${caller.limitsUid}`,
      disconnected,
      isAffordable,
    );
    return createAgentClient(client, { socketPath: this.socketPath });
  }
}

let loadedCommands: ReadonlyMap<string, Tool> | undefined;

// Loads the commands on first use, to keep them out of the agent's startup.
function loadCommands(): ReadonlyMap<string, Tool> {
  loadedCommands ??= // oxlint-disable-next-line typescript/no-require-imports
    (require('../../../cli/in-agent/agent-commands') as typeof import('../../../cli/in-agent/agent-commands'))
      .COMMANDS;
  return loadedCommands;
}

// Drops a periodic frame while the kernel's buffer is full. A client that does not read would otherwise make the
// socket's queue grow forever.
function sendIfIdle(socket: Socket, frame: Buffer): void {
  if (socket.writable && socket.writableLength === 0) socket.write(frame);
}

function encodeText(type: number, text: string): Buffer {
  return encodeFrame(type, Buffer.from(text));
}

function encodeExit(code: number): Buffer {
  return encodeFrame(FRAME.commandExit, encodeControl('CommandExit', { code }));
}

function toDimension(count: number): number | undefined {
  return count > 0 && count <= 0xffff ? count : undefined;
}

/**
 * Reads the request. Resolves with undefined if the request exceeds MAX_REQUEST_BYTES, and rejects if the
 * request is malformed or does not arrive in time.
 */
function readRequest(socket: Socket): Promise<CommandRequest | undefined> {
  let timer: NodeJS.Timeout | undefined;
  return new Promise<CommandRequest | undefined>((resolve, reject) => {
    timer = setTimeout(() => reject(new Error('the client sent no request')), CLIENT_TIMEOUT_MS);
    const reader = new FrameReader();
    let receivedBytes = 0;
    socket.once('close', () => reject(new Error('the client closed the connection')));
    socket.on('data', (bytes: Buffer) => {
      receivedBytes += bytes.length;
      if (receivedBytes > HEADER_BYTES + MAX_REQUEST_BYTES) return resolve(undefined);
      try {
        const request = reader.push(bytes).find(({ type }) => type === FRAME.command);
        if (request !== undefined) resolve(decodeControl('CommandRequest', request.payload));
      } catch (error) {
        reject(new Error('the request is malformed', { cause: error }));
      }
    });
  }).finally(() => clearTimeout(timer));
}
