// `krglab stop`: removes all processes, cgroups and files of a lab (a cluster of virtual nodes on one
// machine), even if the lab's start did not complete.
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { refusal } from '../proto/errors';
import { destroyCgroup } from './cgroups';
import { isMissing } from './files';
import { labCgroup, labFolder, nodeLog } from './layout';
import { cgroup2Mount } from './machine';
import { haveEnded, killProcess } from './processes';
import { LabRefusal } from './refusal';
import { findLab, runningInit } from './state';

/**
 * Stops and removes a lab.
 *
 * @throws {LabRefusal} if the lab does not exist, or if some of its processes do not exit
 */
export async function stopLab(name: string): Promise<void> {
  const cgroup = labCgroup(findLab(name)?.cgroup2 ?? cgroup2Mount(), name);
  if (!existsSync(labFolder(name)) && !existsSync(cgroup))
    throw new LabRefusal(refusal('lab-not-running', { name }));
  const parts = readParts(name);
  const inits = parts.flatMap((part) => runningInit(name, part) ?? []);
  inits.forEach(killProcess);
  const emptied = (await destroyCgroup(cgroup)) && (await haveEnded(inits));
  keepLogs(name, parts);
  if (!emptied) throw new LabRefusal(refusal('lab-processes-remain', { owner: `lab ${name}`, cgroup }));
  // Node.js cannot remove a path longer than PATH_MAX, which a program on a node's disk may have created.
  execFileSync('rm', ['-rf', '--one-file-system', labFolder(name)]);
}

// Returns the names of the lab's subdirectories, which include one for each node and one for the hub (the
// holder of the lab's network). The plan in lab.json is not used, because an interrupted start may not have
// written the plan.
function readParts(name: string): string[] {
  try {
    const entries = readdirSync(labFolder(name), { withFileTypes: true });
    return entries.filter((entry) => entry.isDirectory()).map((entry) => entry.name);
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}

/**
 * If KRGLAB_KEEP_LOGS names a directory, copies each node's log there as LAB-NODE.log, for diagnosing failed
 * tests.
 */
function keepLogs(name: string, parts: readonly string[]): void {
  const target = process.env['KRGLAB_KEEP_LOGS'];
  if (target === undefined || target === '') return;
  mkdirSync(target, { recursive: true });
  for (const part of parts) {
    const log = nodeLog(name, part);
    if (existsSync(log)) copyFileSync(log, join(target, `${name}-${part}.log`));
  }
}
