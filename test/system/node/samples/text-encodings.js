import { Readable } from 'node:stream'
import { parse } from 'csv-parse'
import iconv from 'iconv-lite'
import { failure, sample } from './support/observe.js'

const decode = (encoding, ...bytes) => new TextDecoder(encoding).decode(Buffer.from(bytes))
const readCsv = (pieces, options) => Readable.from(pieces).pipe(parse(options)).toArray()

export default sample({
  csvInSingleBytes: () =>
    readCsv(
      [...Buffer.from('\ufeffa,b\r\n"ä,\n",😀')].map(byte => Buffer.of(byte)),
      { bom: true },
    ),
  csvRecordLimit: () => failure(readCsv(['x'.repeat(200)], { max_record_size: 100 })),
  iconv: () =>
    ['win1252', 'shift_jis', 'utf16be'].map(name => iconv.encode('aä日', name).toString('hex')),
  legacyDecoders: () => [
    decode('shift_jis', 0x93, 0xfa),
    decode('koi8-r', 0xc1),
    decode('gbk', 0xc8, 0xd5),
  ],
  fatalDecoder: () =>
    failure(() => new TextDecoder('utf-8', { fatal: true }).decode(Buffer.of(0xff))),
  invalidUtf8: () => Buffer.of(0xf0, 0x9f, 0x41, 0xed, 0xa0, 0x80, 0xc0, 0xaf).toString(),
  laxBase64: () =>
    ['YQ==YQ==', 'Y Q\n', 'YQ*-_', 'Y'].map(text => Buffer.from(text, 'base64').toString('hex')),
  laxHex: () => ['abc', 'abzz01', '0x01'].map(text => Buffer.from(text, 'hex').length),
  outOfBounds: () => failure(() => Buffer.alloc(2).readUInt32BE(0)),
})
