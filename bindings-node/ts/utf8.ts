/** Writes strings into buffers. */

/** Up to this length, a loop over an ASCII string is faster than a call of `Buffer.write`. */
const MAX_LOOP_LENGTH = 32

/** No UTF-16 unit takes more bytes of UTF-8. */
export const MAX_BYTES_PER_UNIT = 3

/** Writes a string as UTF-8 and returns the offset after it. The buffer must have enough space. */
export function writeUtf8(bytes: Buffer, offset: number, text: string): number {
  const { length } = text
  if (length <= MAX_LOOP_LENGTH) {
    let bits = 0
    for (let index = 0; index < length; index += 1) {
      const unit = text.charCodeAt(index)
      bytes[offset + index] = unit
      bits |= unit
    }
    if (bits < 0x80) return offset + length
  }
  return offset + bytes.write(text, offset)
}
