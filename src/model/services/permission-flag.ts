/** Recognises the flag of Node's permission model, which the embedded runtime ignores. Pure. */

const flag = /(?<![\w-])--(?:experimental-)?permission(?![\w-])/
const nodeCommand = /(?:^|\/)(?:node(?:js|mon)?|tsx|ts-node(?:-dev|-esm)?|bun)$/
/** `NODE_OPTIONS`, and the options by which npm, pm2 and others pass flags on to Node. */
const nodeOptions = /\bnode[_-](?:options|args?)\b/i
const script = /^[^-].*\.[cm]?[jt]sx?$/
const flagWithFile =
  /^(?:-r|--(?:require|import|(?:experimental-)?loader|allow-fs-\w+|watch-path))$/

/** `text` has only options of Node, as `NODE_OPTIONS` does. */
export function hasPermissionFlag(text: string): boolean {
  return flag.test(text)
}

/** Whether shell commands give the flag to Node. After a script, it is the script's own. */
export function passesPermissionFlag(commands: string): boolean {
  return commands
    .replace(/\\\r?\n/g, ' ')
    .replace(/^\s*#(?!!).*|[ \t]#\s.*/gm, '')
    .split(/[\n;&|]/)
    .some(command => {
      const at = command.search(flag)
      if (at < 0) return false
      const before = command.slice(0, at)
      // A variable that begins with the flag is as a rule expanded into Node's arguments.
      if (nodeOptions.test(before) || /^\s*(?:export )?\w+=["']?(?:-\S+ )*$/.test(before))
        return true
      const words = before.split(/[\s"']+/)
      const start = words.findLastIndex(word => nodeCommand.test(word))
      const isScript = (word: string, i: number) =>
        i > start && script.test(word) && !flagWithFile.test(words[i - 1] ?? '')
      return start >= 0 && !words.some(isScript)
    })
}
