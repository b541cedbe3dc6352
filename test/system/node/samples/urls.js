import querystring from 'node:querystring'
import { domainToASCII, fileURLToPath, parse } from 'node:url'
import { failure, sample } from './support/observe.js'

const hostOf = text => (URL.canParse(text) ? new URL(text).host : 'invalid')

export default sample({
  numericHosts: () =>
    ['0x7f.1', '2130706433', '017700000001', '[::ffff:127.0.0.1]', '1.2.3.4.5'].map(name =>
      hostOf(`http://${name}`),
    ),
  misleadingHosts: () =>
    ['a.test\\@b.test', 'a.test#@b.test', 'a.test%2f@b.test', 'a\t.test', 'ａ。test'].map(name =>
      hostOf(`http://${name}`),
    ),
  legacyParser: () =>
    ['http://a.test\\@b.test', '//a.test/b', 'http://ä.test:80/a b'].map(text => parse(text).href),
  internationalNames: () => ['faß.test', 'a\u200db.test'].map(name => domainToASCII(name)),
  encodedSlashInFile: () => failure(() => fileURLToPath('file:///a%2fb')),
  queries: () => [querystring.parse('a=1&a=2&b=%ff&c+d'), [...new URLSearchParams('a=%ff&b=%')]],
  maxKeys: () => Object.keys(querystring.parse('a&b&c', '&', '=', { maxKeys: 2 })),
})
