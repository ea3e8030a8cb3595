// Logarithm, exponential and power functions that give bit-identical results in every JavaScript engine. The
// simulator needs this property, so that one seed always gives the same run, and Math does not guarantee the
// property. The functions use only operations with exactly specified results: basic arithmetic, square root,
// rounding and bit manipulation.

const double = new Float64Array(1);
const words = new Uint32Array(double.buffer); // assumes little-endian, like every machine that krg runs on
// fdlibm's split of ln 2 into two parts. Multiplying the high part by a small integer is exact.
const LN2_HIGH = 6.9314718036912381649e-1;
const LN2_LOW = 1.90821492927058770002e-10;
const SQRT2 = 1.4142135623730951;
const LN_TERMS = 12;
const EXP_TERMS = 16;

/**
 * Natural logarithm of a positive number that is not subnormal. Evaluates the series 2(s + s^3/3 + ...),
 * where s = (m-1)/(m+1) and m is the mantissa.
 */
export function ln(x: number): number {
  if (!(x > 0) || x === Infinity) return x === 0 ? -Infinity : x === Infinity ? x : NaN;
  double[0] = x;
  let exponent = (((words[1] as number) >>> 20) & 0x7ff) - 1023;
  words[1] = ((words[1] as number) & 0xfffff) | (1023 << 20);
  let mantissa = double[0];
  if (mantissa > SQRT2) {
    mantissa /= 2;
    exponent += 1;
  }
  const s = (mantissa - 1) / (mantissa + 1);
  const square = s * s;
  let sum = 0;
  for (let term = LN_TERMS; term >= 0; term -= 1) sum = sum * square + 1 / (2 * term + 1);
  return exponent * LN2_HIGH + (2 * s * sum + exponent * LN2_LOW);
}

/**
 * Computes e^x for |x| <= 700, with a relative error below 1e-15. Factors out a power of two, and evaluates
 * the Taylor series for the remainder.
 */
export function exp(x: number): number {
  const power = Math.round(x / (LN2_HIGH + LN2_LOW));
  const rest = x - power * LN2_HIGH - power * LN2_LOW;
  let sum = 1;
  for (let term = EXP_TERMS; term >= 1; term -= 1) sum = 1 + (rest * sum) / term;
  words[0] = 0;
  words[1] = (power + 1023) << 20;
  return sum * (double[0] as number);
}

/** Computes base^exponent. The base must be positive. */
export function pow(base: number, exponent: number): number {
  return exp(exponent * ln(base));
}

// Acklam's rational approximation of the normal quantile, relative error below 1.2e-9 (P. J. Acklam, 2003).
const A = [
  -3.969683028665376e1, 2.209460984245205e2, -2.759285104469687e2, 1.38357751867269e2, -3.066479806614716e1,
  2.506628277459239,
];
const B = [
  -5.447609879822406e1, 1.615858368580409e2, -1.556989798598866e2, 6.680131188771972e1, -1.328068155288572e1,
  1,
];
const C = [
  -7.784894002430293e-3, -3.223964580411365e-1, -2.400758277161838, -2.549732539343734, 4.374664141464968,
  2.938163982698783,
];
const D = [7.784695709041462e-3, 3.224671290700398e-1, 2.445134137142996, 3.754408661907416, 1];
const TAIL = 0.02425;

/** The value below which a standard normal variable lies with probability p, 0 < p < 1. */
export function normalQuantile(p: number): number {
  if (p > 1 - TAIL) return -normalQuantile(1 - p);
  if (p < TAIL) {
    const q = Math.sqrt(-2 * ln(p));
    return horner(C, q) / horner(D, q);
  }
  const q = p - 0.5;
  return (q * horner(A, q * q)) / horner(B, q * q);
}

function horner(coefficients: readonly number[], x: number): number {
  return coefficients.reduce((sum, coefficient) => sum * x + coefficient, 0);
}
