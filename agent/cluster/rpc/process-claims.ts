// Re-exports a helper for thread-resolver.ts.
export { isForkedByGuest } from '../../../proto/pid';
