/** Waits for the work that a handler returns: a promise, or promises in collections and in the results of others. */
import { types } from 'node:util'

import { isPlain } from './values.js'

/** The levels of collections that are searched for promises. */
const MAX_DEPTH = 2

/** Returns a promise if the result of a handler has work, and otherwise the result. */
export function finished(result: unknown): unknown {
  return isWork(result) ? Promise.resolve(result).then(finishedParts) : finishedParts(result)
}

/** Whether a result is an iterator whose code runs only when it is read. */
export function isLazy(result: unknown): boolean {
  if (typeof result !== 'object' || result === null) return false
  return types.isGeneratorObject(result) || Object.prototype.toString.call(result) === '[object Iterator Helper]'
}

function finishedParts(result: unknown): unknown {
  if (typeof result !== 'object' || result === null) return result
  const found = new Set<PromiseLike<unknown>>()
  collect(result, MAX_DEPTH, found)
  return found.size === 0 ? result : settle(found, new Set())
}

/** Waits for all work before it throws the first failure, so that a retry does not overlap with it. */
async function settle(found: Set<PromiseLike<unknown>>, seen: Set<unknown>): Promise<void> {
  const fresh = [...found].filter((work) => !seen.has(work) && seen.add(work))
  const outcomes = await Promise.allSettled(
    fresh.map(async (work) => {
      const more = new Set<PromiseLike<unknown>>()
      collect(await work, MAX_DEPTH, more)
      if (more.size > 0) await settle(more, seen)
    }),
  )
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
}

function collect(value: unknown, depth: number, found: Set<PromiseLike<unknown>>): void {
  if (typeof value !== 'object' || value === null) return
  if (isWork(value)) found.add(value)
  else if (depth > 0) for (const part of partsOf(value)) collect(part, depth - 1, found)
}

function partsOf(value: object): Iterable<unknown> {
  if (Array.isArray(value)) return value
  // A getter is not called.
  if (isPlain(value)) return Object.keys(value).map((name) => Object.getOwnPropertyDescriptor(value, name)?.value)
  return types.isSet(value) || types.isMap(value) ? value.values() : []
}

function isWork(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function'
}
