/** Keeps the digits of numbers in JSON text, which `JSON.parse` rounds to doubles. */

/** Limits the digits that an exponent can produce. A double's exponent is smaller. */
const MAX_EXPONENT = 400
const LONG = /^-?(?:[\d.]{16}|[\d.]+[eE])/
const MAY_HAVE_LONG = /[:,[]\s*-?(?:[\d.]{16}|[\d.]+[eE])/
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g

/** A number of a raw record that a double may not hold. */
export class LongNumber {
  /** The exact value without an exponent, unless that is too large. */
  readonly digits: string | undefined

  constructor(readonly text: string) {
    this.digits = withoutExponent(text)
  }

  /** Returns a double, or a bigint for an integer that it would change. */
  native(): number | bigint {
    const number = Number(this.text)
    return /^-?\d+$/.test(this.text) && !isWrittenAs(number, this.text) ? BigInt(this.text) : number
  }

  toJSON(): number {
    return Number(this.text)
  }
}

/** Whether the digits are a double's shortest form, or the exact value of a whole one. */
export function isWrittenAs(number: number, digits: string): boolean {
  return withoutExponent(String(number)) === digits || (Number.isInteger(number) && String(BigInt(number)) === digits)
}

/** Writes a number such as `1e-7` with digits only. */
export function withoutExponent(text: string): string | undefined {
  const [, sign, whole, fraction = '', exponent] = /^(-?)(\d+)(?:\.(\d+))?[eE]([+-]?\d+)$/.exec(text) ?? []
  if (whole === undefined) return text
  if (Math.abs(Number(exponent)) > MAX_EXPONENT) return undefined
  const point = whole.length + Number(exponent)
  const digits = '0'.repeat(Math.max(0, 1 - point)) + (whole + fraction).padEnd(point, '0')
  const [before, after] = [digits.slice(0, Math.max(1, point)), digits.slice(Math.max(1, point))]
  return sign + before.replace(/^0+(?=\d)/, '') + (after && `.${after}`)
}

/** Replaces the long numbers in `json`, which was parsed from `text`. */
export function withLongNumbers(json: unknown, text: string): unknown {
  if (!MAY_HAVE_LONG.test(text)) return json
  return merged(json, JSON.parse(text.replace(STRING_OR_NUMBER, (token) => (LONG.test(token) ? `"${token}"` : token))))
}

function merged(json: unknown, quoted: unknown): unknown {
  if (typeof json === 'number' && typeof quoted === 'string') return new LongNumber(quoted)
  if (typeof json !== 'object' || json === null) return json
  const fields = json as Record<string, unknown>
  for (const name of Object.keys(fields)) fields[name] = merged(fields[name], (quoted as typeof fields)[name])
  return json
}
