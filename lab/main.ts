// The entry point of krglab, which runs a cluster of virtual nodes on one machine. Runs the subcommand, and
// turns errors into a message and an exit status.
import { CommanderError, type Command } from 'commander';
import { describeFormerOption } from '../proto/former-options';
import { exitCodeOf, formatRefusal } from '../proto/errors';
import { disableInspectorSignal } from '../proto/inspector-signal';
import { buildProgram } from './commands';
import { Interrupted } from './interruption';
import { LabRefusal } from './refusal';

async function main(): Promise<void> {
  disableInspectorSignal(process);
  const program = buildProgram((status) => {
    process.exitCode = status;
  });
  for (const command of [program, ...program.commands]) silenceCommander(command);
  try {
    await program.parseAsync(process.argv);
  } catch (error) {
    process.exitCode = report(error);
  }
}

const silent = (): void => undefined;

// Makes commander throw on a usage error, instead of printing the error and exiting with status 1.
function silenceCommander(command: Command): void {
  command.exitOverride().configureOutput({ outputError: silent, writeErr: silent });
}

function report(error: unknown): number {
  if (error instanceof CommanderError) return reportUsage(error);
  if (error instanceof Interrupted) return printError(error.message, error.exitStatus);
  if (error instanceof LabRefusal) return printError(formatRefusal(error.refusal), exitCodeOf(error.refusal));
  return printError(error instanceof Error ? error.message : String(error), 1);
}

function reportUsage(error: CommanderError): number {
  if (error.exitCode === 0) return 0; // --help or --version
  if (error.code === 'commander.help')
    return printError('missing subcommand; use start, exec, status, stop, kill, boot, partition or heal', 2);
  const message =
    describeFormerOption('krglab', error.message) ?? error.message.replace(/^error: |\. Expected .*$/g, '');
  return printError(`${message}; see krglab --help`, 2);
}

function printError(message: string, status: number): number {
  process.stderr.write(`krglab: ${message}\n`);
  return status;
}

void main();
