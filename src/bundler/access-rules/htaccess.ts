/**
 * Finds a file that Apache's `.htaccess` files would keep from some visitors. A pattern that cannot
 * be read counts as matching. Pure.
 */

interface Directive {
  /** In lower case. */
  readonly name: string
  readonly args: readonly string[]
}

/** The directives for a whole directory, or for the file names that match all of `names`. */
interface Section {
  readonly names: readonly RegExp[]
  readonly directives: Directive[]
}

export interface Htaccess {
  /** Its directory in the site, with a slash at both ends. */
  readonly dir: string
  readonly text: string
}

export interface Restriction {
  readonly dir: string
  readonly path: string
}

/** Each of `paths` begins with a slash. */
export function findRestriction(
  files: readonly Htaccess[],
  paths: readonly string[],
): Restriction | undefined {
  if (files.length === 0) return undefined
  const parsed = files
    .map(({ dir, text }) => ({ dir, sections: sectionsOf(text) }))
    .sort((a, b) => a.dir.length - b.dir.length)
  for (const path of paths) {
    const name = path.slice(path.lastIndexOf('/') + 1)
    // Apache merges the directories from the top down, and after them the sections for files.
    const applying = parsed
      .filter(({ dir }) => path.startsWith(dir))
      .flatMap(({ dir, sections }) => sections.map(section => ({ dir, ...section })))
      .filter(({ names }) => names.every(one => one.test(name)))
      .sort((a, b) => Math.sign(a.names.length) - Math.sign(b.names.length))
    const isAnyEnough = applying.some(one => argsOf(one, 'satisfy').includes('any'))
    const [byUser, byHost] = [requiresUser, deniesHosts].map(judge => {
      const last = applying.findLast(one => judge(one) !== undefined)
      return last !== undefined && judge(last) ? last : undefined
    })
    const found =
      (isAnyEnough ? byHost && byUser : (byUser ?? byHost)) ??
      applying.find(one => forbidsByPattern(one, path, path.slice(one.dir.length)))
    if (found !== undefined) return { dir: found.dir, path }
  }
  return undefined
}

function sectionsOf(text: string): Section[] {
  const top: Section = { names: [], directives: [] }
  const [sections, open] = [[top], [top]]
  for (const line of text.replace(/\\\n/g, '').split('\n')) {
    const [, mark, name = '', rest = ''] = /^\s*(<\/|<)?(\w+)(.*)/.exec(line) ?? []
    const words = (mark ? rest.replace(/>\s*$/, '') : rest).match(/"[^"]*"|'[^']*'|\S+/g) ?? []
    const args = words.map(word => word.replace(/^(["'])(.*)\1$/, '$2'))
    const current = open.at(-1) ?? top
    const directive = { name: name.toLowerCase(), args }
    if (mark === undefined) current.directives.push(directive)
    else if (mark === '</') open.pop()
    else {
      const inner = innerSection(directive, current)
      if (inner !== current) sections.push(inner)
      open.push(inner)
    }
  }
  return sections
}

/** Conditions such as `<IfModule>` count as true, so their directives join the outer section. */
function innerSection({ name, args }: Directive, outer: Section): Section {
  const within = (pattern: RegExp): Section => ({
    names: [...outer.names, pattern],
    directives: [],
  })
  const [first = '', second = ''] = args
  if (name === 'filesmatch') return within(patternOf(first))
  if (name === 'files') return within(first === '~' ? patternOf(second) : globOf(first))
  const isForOtherMethods = name === (args.includes('GET') ? 'limitexcept' : 'limit')
  return isForOtherMethods ? within(/(?!)/) : outer
}

function globOf(glob: string): RegExp {
  const source = glob
    .replace(/[.+^$(){}|]/g, '\\$&')
    .replaceAll('?', '.')
    .replaceAll('*', '.*')
  return patternOf(`^${source}$`)
}

const patterns = new Map<string, RegExp>()

/** Letter case is ignored, which stands in for `(?i)` and `[NC]`. */
function patternOf(source: string): RegExp {
  return patterns.getOrInsertComputed(source, () => {
    try {
      return new RegExp(source.replaceAll('(?i)', '').replaceAll('(?i:', '(?:'), 'i')
    } catch {
      return /^/
    }
  })
}

function argsOf({ directives }: Section, name: string): string[] {
  return directives.filter(one => one.name === name).map(one => one.args.join(' ').toLowerCase())
}

/** Undefined if the section leaves the decision to those before it. */
function requiresUser(section: Section): boolean | undefined {
  const all = argsOf(section, 'require')
  return all.length === 0 ? undefined : all.some(one => one !== 'all granted')
}

/** The same for the directives of Apache 2.2. */
function deniesHosts(section: Section): boolean | undefined {
  const [order = [], allowed = [], denied = []] = ['order', 'allow', 'deny'].map(name =>
    argsOf(section, name),
  )
  if (order.length + allowed.length + denied.length === 0) return undefined
  const allowsAll = allowed.includes('from all')
  const deniesByDefault = order.at(-1)?.startsWith('allow') === true
  return deniesByDefault ? !allowsAll || denied.length > 0 : !allowsAll && denied.length > 0
}

const refusingStatus = /^(?:40[134]|410|gone)$/i
const refusingFlag = /[[,](?:F|forbidden|G|gone|R(?:edirect)?=(?:40[134]|410))[,\]]/i
const visitorVariable = /REMOTE_|COOKIE|Authorization|Forwarded-For|Connecting-IP|SSL_CLIENT/i

/** `below` is the path from the section's directory on. */
function forbidsByPattern({ directives }: Section, path: string, below: string): boolean {
  let conditions: (readonly string[])[] = []
  for (const { name, args } of directives) {
    const [first = '', second = ''] = args
    if (name === 'redirectmatch' && refusingStatus.test(first) && matches(second, path)) return true
    if (
      name === 'redirect' &&
      refusingStatus.test(first) &&
      `${path}/`.startsWith(second.replace(/\/?$/, '/'))
    )
      return true
    if (name === 'rewritecond') conditions.push(args)
    if (name !== 'rewriterule') continue
    if (matches(first, below) && rewriteForbids(args, conditions, path)) return true
    conditions = []
  }
  return false
}

/**
 * A rewrite is an access rule if it refuses the path to everyone, or turns away those who lack an
 * address or a cookie. One that filters by the referrer, the query or the user agent is none.
 */
function rewriteForbids(
  [, target = '', flags = '']: readonly string[],
  conditions: readonly (readonly string[])[],
  path: string,
): boolean {
  const ofPath = conditions.filter(([variable]) => variable === '%{REQUEST_URI}')
  const holds = ([, pattern = '']: readonly string[]) => matches(pattern, path)
  const hasAlternatives = ofPath.some(([, , own = '']) => /\bOR\b/i.test(own))
  if (!(hasAlternatives ? ofPath.some(holds) : ofPath.every(holds))) return false
  const ofVisitor = conditions.filter(([variable = '']) => visitorVariable.test(variable))
  if (!refusingFlag.test(flags)) {
    const isRedirect = /[[,]R\b/i.test(flags) || /login|maintenance|denied/i.test(target)
    return isRedirect && ofVisitor.some(([, pattern = '']) => pattern.startsWith('!'))
  }
  return (
    ofVisitor.length > 0 ||
    conditions.every(([variable = '']) => /_(?:URI|FILENAME)\}/.test(variable))
  )
}

function matches(pattern: string, text: string): boolean {
  return pattern.startsWith('!') !== patternOf(pattern.replace(/^!/, '')).test(text)
}
