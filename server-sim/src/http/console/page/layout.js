// Arranges a directed graph in layers, with few crossings. It knows nothing about the page.

/**
 * A node, or a point at which a longer edge crosses a layer.
 * @typedef {object} Place
 * @property {number} layer
 * @property {number} center its position within the layer
 * @property {number} size
 * @property {Place[]} before
 * @property {Place[]} after
 */

/** Passes over the layers, in alternating directions. */
const SWEEPS = 6
/** The number of initial orders that are tried. */
const ATTEMPTS = 12

/**
 * @param {number[][]} inputs for each node, the indexes of the nodes with an edge to it
 * @param {number} size the extent of a node within its layer
 * @param {number} gap the space between neighbours
 * @returns {{ nodes: Place[], edges: { from: number, to: number, points: Place[] }[], layers: number, extent: number }}
 */
export function layout(inputs, size, gap) {
  const outputs = inputs.map((_, node) => inputs.flatMap((from, to) => (from.includes(node) ? [to] : [])))
  /** @type {(layer: number, size: number) => Place} */
  const place = (layer, size) => ({ layer, size, center: 0, before: [], after: [] })
  const nodes = layersOf(inputs, outputs).map((layer) => place(layer, size))
  const edges = outputs.flatMap((targets, from) => {
    // The edges of a node share their points, so a table with many readers has one line through each layer.
    const trunk = [nodes[from]]
    return targets.map((to) => {
      const length = Math.max(1, nodes[to].layer - nodes[from].layer)
      while (trunk.length < length)
        trunk.push(join(trunk[trunk.length - 1], place(nodes[from].layer + trunk.length, 0)))
      return { from, to, points: [...trunk.slice(0, length), join(trunk[length - 1], nodes[to])] }
    })
  })
  let extent = 0
  for (const part of connectedParts(nodes)) {
    arrange(part, gap)
    const shift = extent - Math.min(...part.map(({ center, size }) => center - size / 2))
    for (const one of part) one.center += shift
    extent = Math.max(...part.map(({ center, size }) => center + size / 2)) + 2 * gap
  }
  return { nodes, edges, layers: Math.max(...nodes.map(({ layer }) => layer)) + 1, extent: extent - 2 * gap }
}

/**
 * @param {Place} from
 * @param {Place} to
 */
function join(from, to) {
  from.after.push(to)
  to.before.push(from)
  return to
}

/**
 * Puts each node after its inputs, and a node without inputs just before its first reader.
 * @param {number[][]} inputs
 * @param {number[][]} outputs
 */
function layersOf(inputs, outputs) {
  /** @type {number[]} */
  const layers = []
  /** @type {(node: number) => number} */
  const layerOf = (node) => {
    if (layers[node] === undefined) {
      // An edge that closes a cycle finds this value, and points backwards.
      layers[node] = -1
      layers[node] = Math.max(-1, ...inputs[node].map(layerOf)) + 1
    }
    return layers[node]
  }
  return inputs.map((from, node) =>
    from.length === 0 && outputs[node].length > 0 ? Math.min(...outputs[node].map(layerOf)) - 1 : layerOf(node),
  )
}

/**
 * Returns the largest part first.
 * @param {Place[]} nodes
 */
function connectedParts(nodes) {
  /** @type {Set<Place>[]} */
  const parts = []
  for (const node of nodes) {
    if (parts.some((part) => part.has(node))) continue
    const part = new Set([node])
    for (const { before, after } of part) for (const next of [...before, ...after]) part.add(next)
    parts.push(part)
  }
  return parts.map((part) => [...part]).sort((one, other) => other.length - one.length)
}

/**
 * Keeps the arrangement with the straightest edges. The same graph always gets the same one.
 * @param {Place[]} part
 * @param {number} gap
 */
function arrange(part, gap) {
  const attempts = Array.from({ length: ATTEMPTS }, (_, attempt) => {
    part.forEach((one, index) => (one.center = Math.sin(attempt * index) * gap * part.length))
    straighten(part, gap)
    const slopes = part.flatMap(({ center, after }) => after.map((next) => (next.center - center) ** 2))
    return { cost: slopes.reduce((sum, slope) => sum + slope, 0), centers: part.map(({ center }) => center) }
  })
  const [best] = attempts.sort((one, other) => one.cost - other.cost)
  part.forEach((one, index) => (one.center = best.centers[index]))
}

/**
 * Moves each place towards the mean of its neighbours in the previous layer, then in the next one, and so on.
 * @param {Place[]} part
 * @param {number} gap
 */
function straighten(part, gap) {
  /** @type {Place[][]} */
  const layers = []
  for (const one of part) (layers[one.layer] ??= []).push(one)
  for (let sweep = 0; sweep < SWEEPS; sweep++) {
    const [side, other] = /** @type {('before' | 'after')[]} */ (sweep % 2 ? ['after', 'before'] : ['before', 'after'])
    layers.forEach((layer) => {
      for (const one of layer) {
        const near = one[side].length > 0 ? one[side] : one[other]
        one.center = near.reduce((sum, { center }) => sum + center / near.length, 0)
      }
      separate(
        layer.sort((first, second) => first.center - second.center),
        gap,
      )
    })
    layers.reverse()
  }
}

/**
 * Removes overlaps in a sorted layer. Places that touch form a block, which stays at the mean of their positions.
 * @param {Place[]} layer
 * @param {number} gap
 */
function separate(layer, gap) {
  /** @type {{ shift: number, places: Place[] }[]} */
  const blocks = []
  let packed = 0
  for (const one of layer) {
    let block = { shift: one.center - (packed + one.size / 2), places: [one] }
    one.center = packed + one.size / 2
    packed += one.size + gap
    for (let last = blocks.at(-1); last !== undefined && last.shift > block.shift; last = blocks.at(-1)) {
      const places = [...last.places, ...block.places]
      block = { shift: (last.shift * last.places.length + block.shift * block.places.length) / places.length, places }
      blocks.pop()
    }
    blocks.push(block)
  }
  for (const { shift, places } of blocks) for (const one of places) one.center += shift
}
