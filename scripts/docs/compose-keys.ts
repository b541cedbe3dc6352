import { type KeyRow, keySections } from '../../src/cli/compose/keys.ts'
import { codes, type Regions, sentences, tables } from './markdown.ts'

export function renderComposeKeys(): Regions {
  return tables<KeyRow>(keySections, (keys, { verdict, text, except }) => ({
    keys: codes(keys.split(' ')),
    treatment: verdict === 'warned' ? 'ignored, with a warning' : verdict,
    details: sentences(text, except.length > 0 ? `Accepted: ${codes(except)}.` : undefined).replace(
      /^Fnd/,
      'fnd',
    ),
  }))
}
