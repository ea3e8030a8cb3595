// Support for the tests that also run with the sanitized C programs (scripts/test-sanitized).

/**
 * Whether the C programs are the sanitized build. AddressSanitizer delays the reuse of freed memory, so only the
 * ordinary run can check a program's memory use.
 */
export const isSanitized = process.env['KRG_SANITIZED'] === '1';
