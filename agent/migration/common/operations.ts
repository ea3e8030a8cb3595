// Operations that remote exec, draining and jobs need from the API layer. agent/api/processes implements
// these interfaces, so the lower layers do not import the API layer.
import type {
  Actor__Output,
  CapabilityReply,
  CapabilityRequest__Output,
  MigrateRequest__Output,
  Refusal,
} from '../../../proto';

export type MigrationOptions = Partial<
  Pick<
    MigrateRequest__Output,
    'mode' | 'force' | 'awaitMemory' | 'nodeFiles' | 'nodeNetwork' | 'needsPermission'
  >
>;

/** Migrates a process of any home node. Each method resolves with the refusal, or undefined on success. */
export interface Migrator {
  migrateAs(
    actor: Actor__Output,
    pid: number,
    target: string,
    reason: string,
    options?: MigrationOptions,
  ): Promise<Refusal | undefined>;
  migrateAsSystem(
    pid: number,
    target: string,
    reason: string,
    options?: MigrationOptions,
  ): Promise<Refusal | undefined>;
}

/** Changes the Kerrighed capabilities, the lock or the node sets of a process. */
export interface CapabilityChanger {
  changeCapabilities(request: Omit<CapabilityRequest__Output, 'deputy' | 'record'>): Promise<CapabilityReply>;
}
