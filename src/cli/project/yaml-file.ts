/** Parses a YAML file, and refuses what would be misread or would take too long to read. */
import {
  type Alias,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseAllDocuments,
  type Scalar,
  type YAMLError,
  type YAMLMap,
} from 'yaml'
import { CliError } from '../../base/cli-error.ts'

const depthMax = 300
/** Sizes approximate the work of reading: a node counts as this many characters, plus its text. */
const nodeSize = 20
/** What all aliases of a file may add. */
const aliasSizeMax = 5_000_000

const standardTag = /^tag:yaml\.org,2002:(?:str|int|float|bool|null|map|seq|merge)$/
/** What web pages and word processors put in place of a space. YAML takes them for letters. */
const oddSpace = String.raw`[\u00a0\u2000-\u200b\u202f\u3000]`
const oddSpaceAtEdge = new RegExp(`^${oddSpace}|${oddSpace}$`)
const oddSpaceInSyntax = new RegExp(String.raw`^ *(?:- +)?(?:-|[\w.-]+:)?${oddSpace}`, 'm')

const reasons = {
  depth: `values are nested more than ${depthMax} deep`,
  oddSpace: 'this line has a no-break space or a similar character; retype its spaces',
  star: 'YAML reads a value that begins with * as an alias; put it in quotes, as in "*/5 * * * *"',
}

interface Extent {
  readonly size: number
  readonly depth: number
}

/** What differs between the formats that are written in YAML. */
interface Dialect {
  /** The YAML tags that the format has besides the standard ones. */
  readonly tags: readonly string[]
  readonly secondDocumentFix: string
}

const projectDialect: Dialect = {
  tags: [],
  secondDocumentFix:
    'remove the ---, or list several entries under services: or functions: in app.yaml',
}

export class YamlFile {
  readonly path: string
  readonly root: unknown
  readonly #text: string
  readonly #warn: (text: string) => void
  readonly #dialect: Dialect
  readonly #lines = new LineCounter()
  readonly #anchors = new Map<string, Node>()
  readonly #extents = new Map<Node, Extent>()
  readonly #targets = new Map<Alias, Node>()
  #aliasSize = 0

  /** Throws `CliError`. */
  constructor(path: string, text: string, warn: (text: string) => void, dialect = projectDialect) {
    this.path = path
    this.#dialect = dialect
    // The library does not take a lone carriage return for a line break.
    this.#text = text.replace(/\r(?!\n)/g, '\n')
    this.#warn = warn
    // The library compares keys by value and in quadratic time, so `#checkKeys` does that.
    const options = { prettyErrors: false, uniqueKeys: false, schema: 'core' }
    const documents = parseAllDocuments(this.#text, { ...options, lineCounter: this.#lines })
    const [error] = documents.flatMap(one => one.errors)
    if (error !== undefined) this.#explain(error)
    const [first, second] = documents.filter(({ contents }) => !isBlank(contents))
    if (second !== undefined) {
      this.fail(second.range[0], `a second YAML document begins here; ${dialect.secondDocumentFix}`)
    }
    this.root = first?.contents ?? null
    this.#check(this.root, 0)
    this.#checkAnchors()
  }

  /** Returns the node that an alias stands for, and any other node as it is. */
  resolve(node: unknown): unknown {
    return isAlias(node) ? this.#targets.get(node) : node
  }

  isAliased(node: unknown): boolean {
    return (
      isNode(node) && node.anchor !== undefined && this.#targets.values().some(one => one === node)
    )
  }

  /** `at` is a node or an offset. */
  where(at: unknown): string {
    return `${this.path}:${this.#lines.linePos(offsetOf(at)).line}`
  }

  fail(at: unknown, reason: string): never {
    throw new CliError('usage', `${this.where(at)}: ${reason}`, { files: [this.path] })
  }

  warn(at: unknown, text: string): void {
    this.#warn(`warning: ${this.where(at)}: ${text}`)
  }

  #lineAt(offset: number): { before: string; after: string } {
    const { line, col } = this.#lines.linePos(offset)
    return {
      before: this.#text.slice(offset - col + 1, offset),
      after: this.#text.slice(offset, this.#lines.lineStarts[line]),
    }
  }

  #explain(error: YAMLError): never {
    // The parser notices such a space late, often on another line.
    const odd = this.#text.search(oddSpaceInSyntax)
    if (odd !== -1) this.fail(odd, reasons.oddSpace)
    if (this.#text.startsWith('```')) this.fail(0, "remove Markdown's ``` lines around the YAML")
    const { before, after } = this.#lineAt(error.pos[0])
    this.fail(error.pos[0], reasonFor(error, before + after))
  }

  /** Checks a node and its children, and measures them as if every alias were written out. */
  #check(node: unknown, level: number): Extent {
    if (!isNode(node)) return { size: 0, depth: 0 }
    if (level > depthMax) this.fail(node, reasons.depth)
    if (isAlias(node)) return this.#checkAlias(node, level)
    if (
      node.tag !== undefined &&
      !standardTag.test(node.tag) &&
      !this.#dialect.tags.includes(node.tag)
    ) {
      // The tag is not shown, since it may be a password that begins with `!`.
      const fix = 'put a value that begins with ! in quotes, and set secrets with: fnd secrets set'
      this.fail(node, `fnd does not read YAML tags such as !secret or !Ref; ${fix}`)
    }
    if (node.anchor !== undefined) this.#anchors.set(node.anchor, node)
    const extent = { size: nodeSize + (isScalar(node) ? (node.source ?? '').length : 0), depth: 0 }
    for (const child of childrenOf(node)) {
      const { size, depth } = this.#check(child, level + 1)
      extent.size += size
      extent.depth = Math.max(extent.depth, depth + 1)
    }
    if (isMap(node)) this.#checkKeys(node)
    if (isScalar(node) && node.type === 'PLAIN') this.#checkPlain(node)
    if (node.anchor !== undefined) this.#extents.set(node, extent)
    return extent
  }

  #checkAlias(alias: Alias, level: number): Extent {
    const target =
      this.#anchors.get(alias.source) ??
      this.fail(alias, `no anchor above has this name. ${reasons.star}`)
    const extent = this.#extents.get(target) ?? this.fail(alias, 'an alias is inside its anchor')
    this.#targets.set(alias, target)
    this.#aliasSize += extent.size
    if (this.#aliasSize > aliasSizeMax) {
      this.fail(alias, 'the aliases up to here repeat too much; use fewer aliases of aliases')
    }
    if (level + extent.depth > depthMax) this.fail(alias, reasons.depth)
    return extent
  }

  #checkKeys(map: YAMLMap): void {
    const seen = new Map<string, unknown>()
    for (const { key, value } of map.items) {
      const scalar = this.resolve(key)
      if (!isScalar(scalar)) {
        this.fail(key, 'a name must be text; put a value that begins with { or [ in quotes')
      }
      const name = scalar.source ?? ''
      if (scalar.type === 'PLAIN' && oddSpaceAtEdge.test(name)) this.fail(key, reasons.oddSpace)
      if (value === null && map.flow) {
        const fix = 'write name: value with a space, and put a value with a comma in quotes'
        this.fail(key, `an entry between { and } has no value; ${fix}`)
      }
      if (seen.has(name)) {
        const fix = name === '<<' ? 'write <<: [*a, *b]' : 'remove one'
        this.fail(key, `${name} is already set at ${this.where(seen.get(name))}; ${fix}`)
      }
      seen.set(name, key)
    }
  }

  #checkPlain(scalar: Scalar): void {
    const { source = '' } = scalar
    const { before, after } = this.#lineAt(offsetOf(scalar))
    if (oddSpaceInSyntax.test(source) && before.trim() === '') this.fail(scalar, reasons.oddSpace)
    if (source === '' && /^ *#[^\s#]/.test(after)) {
      this.warn(scalar, 'the value is empty, because # starts a comment; put it in quotes')
    } else if (oddSpaceAtEdge.test(source)) {
      this.warn(scalar, 'the value begins or ends with a no-break space; remove or quote it')
    }
  }

  #checkAnchors(): void {
    const used = new Set(this.#targets.values())
    for (const node of this.#extents.keys()) {
      if (used.has(node) || !isScalar(node) || node.source !== '') continue
      this.fail(node, 'YAML reads a value that begins with & as an anchor; put it in quotes')
    }
  }
}

function offsetOf(at: unknown): number {
  return typeof at === 'number' ? at : (isNode(at) && at.range?.[0]) || 0
}

function childrenOf(node: Node): unknown[] {
  if (isMap(node)) return node.items.flatMap(({ key, value }) => [key, value])
  return isSeq(node) ? node.items : []
}

function isBlank(node: unknown): boolean {
  return node === null || (isScalar(node) && node.value === null && node.source === '')
}

/** Restates the parser's error as a cause and a fix. `line` is the text of its line. */
function reasonFor({ code, message }: YAMLError, line: string): string {
  if (code === 'RESOURCE_EXHAUSTION') return reasons.depth
  if (code === 'TAB_AS_INDENT' || /^ *\t/.test(line)) {
    return 'this line is indented with a tab; YAML needs spaces'
  }
  if (/^(?:<{7}|={7}|>{7})/.test(line)) return 'this is the marker of a merge conflict; resolve it'
  if (/(?:: +|- +|[[,] *)\*(?![\w-])/.test(line)) return reasons.star
  if (code === 'BAD_SCALAR_START') {
    return `a value that begins with ${message.at(-1)} must be in quotes`
  }
  if (code === 'BAD_DQ_ESCAPE') {
    return 'a backslash in double quotes starts an escape; use single quotes, or write \\\\'
  }
  if (/^Missing closing/.test(message)) return 'a quote is not closed by this line'
  if (/[[{][^"']*\$\{/.test(line)) return 'between brackets, a value with a variable needs quotes'
  if (code === 'BLOCK_AS_IMPLICIT_KEY') {
    return 'put a value that contains ": " in quotes, or check the indentation of the next line'
  }
  if (code === 'MULTILINE_IMPLICIT_KEY' || /^Implicit map keys/.test(message)) {
    return 'write name: value, with a space after the colon'
  }
  if (/same column/.test(message)) return 'this line is not indented like the entries beside it'
  if (/at node end/.test(message)) return 'text follows the end of a value; put all of it in quotes'
  return `invalid YAML: ${message}`
}
