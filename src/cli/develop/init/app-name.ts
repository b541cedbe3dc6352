/** Derives the name of a new app from that of its directory. Pure. */
import { nameFrom } from '../../deploy/flags/names.ts'

const lengthMax = 30

/** Latin letters that Unicode does not split into a base and an accent. */
const spellings: Readonly<Record<string, string>> = {
  ß: 'ss',
  æ: 'ae',
  œ: 'oe',
  ø: 'o',
  đ: 'd',
  ð: 'd',
  þ: 'th',
  ł: 'l',
  ı: 'i',
}

function spell(letter: string): string {
  return spellings[letter] ?? spellings[letter.toLowerCase()]?.toUpperCase() ?? letter
}

/** A deploy cannot drop accents like this: it must find the app that earlier deploys named. */
export function appNameFor(directory: string): { name: string; warning: string | undefined } {
  const plain = directory
    .normalize('NFKD')
    .replace(/\p{M}/gu, '')
    .replace(/\P{ASCII}/gu, spell)
  const whole = nameFrom(plain)
  const name = whole.slice(0, lengthMax).replace(/-+$/, '')
  const reason = [
    (/[^\w .-]/.test(plain) || !/\w/.test(plain)) && 'only ASCII letters, digits, _ and -',
    name !== whole && `at most ${lengthMax} characters`,
  ].find(Boolean)
  const warning = reason
    ? `warning: ${directory} gets the name ${name}, because a name has ${reason}; change it in app.yaml`
    : undefined
  return { name, warning }
}
