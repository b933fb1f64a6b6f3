/** The classes `SqlDate`, `SqlTime` and `SqlInterval`, for the SQL types that JavaScript lacks. */
import { inspect } from 'node:util'

import { parseDate } from './stored-forms.js'
import { describe, refuse } from './values.js'

/** A value that records and parameters store as the text of a type label. */
export abstract class SqlText {
  /** The value in ISO 8601. */
  readonly text: string

  /** @internal */
  constructor(text: string, isValid: (text: string) => boolean, expected: string) {
    if (typeof text !== 'string' || !isValid(text)) {
      const given = typeof text === 'string' ? inspect(text, { maxStringLength: 40 }) : describe(text)
      throw refuse(`${expected}, not ${given}`)
    }
    this.text = text
  }

  /** Returns the type label. @internal */
  abstract stored(): object

  toString(): string {
    return this.text
  }

  toJSON(): string {
    return this.text
  }
}

/** A calendar date, which SQL reads as a `DATE`. */
export class SqlDate extends SqlText {
  /** Makes the type distinct from the other two. */
  readonly #isSqlDate = true

  /** Throws `InvalidArgumentError` unless the text is a date such as `2026-01-31`. */
  constructor(text: string) {
    super(text, SqlDate.isValid, "a SqlDate is made from a date such as '2026-01-31'")
  }

  /** @internal */
  static isValid(text: string): boolean {
    return text.length === 10 && parseDate(text) !== undefined
  }

  /** @internal */
  stored(): object {
    return { $date: this.text }
  }
}

/** A time of day, which SQL reads as a `TIME`. */
export class SqlTime extends SqlText {
  /** Makes the type distinct from the other two. */
  readonly #isSqlTime = true

  /** Throws `InvalidArgumentError` unless the text is a time such as `13:00:00` or `13:00:00.123456`. */
  constructor(text: string) {
    super(text, SqlTime.isValid, "a SqlTime is made from a time such as '13:00:00'")
  }

  /** @internal */
  static isValid(text: string): boolean {
    return /^([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,9})?$/.test(text)
  }

  /** @internal */
  stored(): object {
    return { $time: this.text }
  }
}

/** The limits on the digits keep the months and days within 32 bits, and the microseconds within 64. */
const INTERVAL =
  /^P(?!$)(-?\d{1,8}Y)?(-?\d{1,8}M)?(-?\d{1,8}W)?(-?\d{1,9}D)?(T(?!$)(-?\d{1,9}H)?(-?\d{1,10}M)?(-?\d{1,12}(\.\d{1,6})?S)?)?$/

/** A duration, which SQL reads as an `INTERVAL`. */
export class SqlInterval extends SqlText {
  /** Makes the type distinct from the other two. */
  readonly #isSqlInterval = true

  /** Throws `InvalidArgumentError` unless the text is a duration such as `P1DT2H` or `PT-1.5S`. Each part has its own sign. */
  constructor(text: string) {
    super(text, SqlInterval.isValid, "a SqlInterval is made from a duration such as 'P1DT2H' or 'PT-1.5S'")
  }

  /** @internal */
  static isValid(text: string): boolean {
    return INTERVAL.test(text)
  }

  /** @internal */
  stored(): object {
    return { $interval: this.text }
  }
}
