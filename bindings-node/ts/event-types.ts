/** Warns a reader that may read an event as another type. The schema's own choice stands. */
import { Fit, type Shape } from './shapes.js'
import { isPlain } from './values.js'
import { warn } from './warnings.js'

type Fields = Record<string, unknown>

const REMEDY = 'give each event type a literal field, such as type, and read it with z.discriminatedUnion or v.variant'

/** Calls `problemOf` with each object that the shape reads, until it has found a problem. */
function watching(shape: Shape, problemOf: (stored: Fields) => string | undefined): Shape {
  let problem: string | undefined
  const read = (stored: unknown) => {
    if (problem === undefined && isPlain(stored) && (problem = problemOf(stored))) warn(`${problem}; ${REMEDY}`)
    return shape.read(stored)
  }
  return { ...shape, read }
}

/** Watches a union without a discriminator. It takes the first member that `accepts` its input. */
export function watchingMembers(
  union: Shape,
  members: readonly Shape[],
  accepts: (index: number, stored: Fields) => boolean,
): Shape {
  return watching(union, (stored) => {
    const names = Object.keys(stored)
    const fitting: Member[] = []
    let objects = 0
    members.forEach((member, index) => {
      const declared = member.declared?.(stored)
      if (declared) objects += 1
      const fit = declared ? member.fit(stored) : Fit.None
      if (fit !== Fit.None) fitting.push({ index, fit, known: names.filter((name) => declared!.has(name)).length })
    })
    // Only a suspicious record is validated again.
    if (objects < 2 || problemAmong(fitting, names) === undefined) return undefined
    const accepting = fitting.filter(({ index }) => accepts(index, stored))
    return problemAmong(accepting, names)
  })
}

interface Member {
  index: number
  fit: Fit
  /** How many of the stored fields it declares. */
  known: number
}

function problemAmong(members: Member[], names: string[]): string | undefined {
  const [chosen, ...others] = members.sort((one, other) => other.fit - one.fit)
  if (chosen === undefined) return undefined
  const hasUnknown = chosen.known < names.length
  if (!hasUnknown && others.every(({ known }) => known < chosen.known)) return undefined
  const subject = `an object with the fields ${JSON.stringify(names.slice(0, 10))}`
  return hasUnknown
    ? `${subject} was read as member ${chosen.index + 1} of a union, but has fields that this member lacks`
    : `${subject} fits several members of a union, and was read as member ${chosen.index + 1}`
}

/** Watches for records that name their class, as the unions of Python and Elixir do, in a field that the schema lacks. */
export function watchingNames(shape: Shape): Shape {
  const firstNames = new WeakMap<object, string>()
  return watching(shape, (stored) => {
    const field = '$type' in stored ? '$type' : 'type'
    const name = stored[field]
    if (typeof name !== 'string' || !/^[A-Z]/.test(name)) return undefined
    const declared = shape.declared?.(stored)
    if (declared === undefined || declared.has(field) || firstNames.get(declared) === name) return undefined
    if (shape.fit(stored) === Fit.None) return undefined
    if (!firstNames.has(declared)) return void firstNames.set(declared, name)
    return `a record that names another class in its field "${field}" was read with the same schema as an earlier one`
  })
}
