/** The `Decimal` class. */
import { inspect } from 'node:util'

import { describe, refuse } from './values.js'

/** An exact decimal number in a typed record, which SQL reads as a `DECIMAL`. For arithmetic, pass its text to a library. */
export class Decimal {
  /** The digits with their scale, such as `-12.50`. */
  readonly digits: string

  /** Throws `InvalidArgumentError` unless the text is digits with an optional minus sign and fraction. */
  constructor(digits: string) {
    if (typeof digits !== 'string' || !Decimal.isValid(digits)) {
      const given = typeof digits === 'string' ? inspect(digits, { maxStringLength: 40 }) : describe(digits)
      throw refuse(`a Decimal is made from a string of digits such as '12.50', not ${given}`)
    }
    this.digits = digits
  }

  /** @internal */
  static isValid(digits: string): boolean {
    return /^-?\d+(\.\d+)?$/.test(digits)
  }

  toString(): string {
    return this.digits
  }

  toJSON(): string {
    return this.digits
  }
}
