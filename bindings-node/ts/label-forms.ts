/** Finds the objects of an application that a reader would take for type labels. */
import { binding } from './native.js'
import { isPlain } from './values.js'

/** The names that a label can have. The core decides whether its content is valid. */
export const LABEL_NAME = /^\$(?:number(?:Long|Double|Decimal)|date|time|timestamp|interval|binary)$/

const isStored = (field: unknown) => field !== undefined && typeof field !== 'function'
const isText = (field: unknown) => typeof field === 'string'

/** Returns the reason to refuse an object within a record, if it has the form of a label. */
export function labelRefusalOf(object: object): string | undefined {
  const [field, ...others] = Object.entries(object).filter(([, content]) => isStored(content))
  if (field === undefined || others.length > 0 || !LABEL_NAME.test(field[0])) return undefined
  const content: unknown = field[1]
  if (!isText(content) && !(isPlain(content) && Object.values(content).filter(isStored).every(isText))) return undefined
  return binding.labelRefusal(JSON.stringify({ [field[0]]: content })) ?? undefined
}
