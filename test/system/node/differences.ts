/**
 * What a sample observes under fnd instead of Node's result. The outer keys are the rows of
 * docs/reference/node-differences.md, and the inner keys name a sample and its probe.
 */
export type Differences = Readonly<Record<string, Readonly<Record<string, unknown>>>>

const throws = (error: string) => ({ unexpected: error })
const accepted = { unexpected: 'no error' }
const unknownCipher = throws('Error ERR_CRYPTO_UNKNOWN_CIPHER')
const unknownCurve = throws('Error ERR_OSSL_EC_UNKNOWN_GROUP')
const unknownKeyType = throws('Error ERR_OSSL_EVP_UNSUPPORTED_ALGORITHM')

export const inFunctionsAndServices: Differences = {
  'URLs in fetch': {
    'fetch-guards.credentialsInUrl': accepted,
  },
  'Guards around fetch': {
    'fetch-guards.patchedLookup': accepted,
    'fetch-guards.integrityOfRequest': accepted,
    'fetch-guards.hugeHeader': accepted,
    'fetch-guards.redirectLimit': ['refused', 127],
  },
  'Proxy variables': {
    'proxy-variables.fetch': { requests: ['GET without credentials'] },
    'proxy-variables.fetchOverTls': { requests: ['CONNECT without credentials'] },
  },
  'Requests of fetch': {
    'fetch-bodies.typeOfText': 'none',
    'fetch-bodies.doubleSlash': '/a//b',
    'fetch-guards.hostHeader': 'other.test',
    'fetch-guards.repeatedRequests': ['POST', 'PUT', 'PUT'],
  },
  'Compressed responses': {
    'fetch-bodies.twoEncodings': [false, 'gzip, br'],
  },
  'Request headers': {
    'http-server-limits.manyHeaders': 'HTTP/1.1 431 Request Header Fields Too Large',
  },
  'TLS options': {
    'tls.cipherOfTls13': 'TLS_AES_128_GCM_SHA256',
    'tls.finiteFieldCipher': throws('Error ERR_CRYPTO_UNSUPPORTED_OPERATION'),
    'tls.securityLevel': throws('Error ERR_SSL_INVALID_COMMAND'),
  },
  'Ciphers and hashes': {
    'crypto-ciphers.aesCfb8': unknownCipher,
    'crypto-ciphers.aesCcm': unknownCipher,
    'crypto-ciphers.aesOcb': unknownCipher,
    'crypto-ciphers.aesKeyWrap': unknownCipher,
    'crypto-ciphers.chaCha': unknownCipher,
    'crypto-ciphers.camellia': unknownCipher,
    'crypto-hashes.sm3': throws('Error'),
  },
  Keys: {
    'crypto-keys.secp256k1': unknownCurve,
    'crypto-keys.brainpool': unknownCurve,
    'crypto-keys.ed448': unknownKeyType,
    'crypto-keys.rsaPssKey': unknownKeyType,
    'crypto-keys.dsa': unknownKeyType,
    'crypto-keys.x448': unknownKeyType,
    'crypto-keys.smallDhGroup': throws('Error ERR_CRYPTO_UNKNOWN_DH_GROUP'),
  },
  Flags: {
    'command-line.permission': 'written\n',
    'command-line.frozenIntrinsics': 'false\n',
    'command-line.disableProto': 'true\n',
  },
  'On both runtimes': {
    'isolation.threadMemoryLimit': accepted,
  },
  JavaScript: {
    'command-line.locale': '1,234.5\n',
    'command-line.sloppyScript': 'ReferenceError\n',
    'language.booleanComparator': [1, 2, 3],
    'language.largePower': [false],
    'language.patternOnHugeText': accepted,
  },
  Serialization: {
    'isolation.serializedBytes': '0e',
    'isolation.storedByNode': throws('TypeError'),
    'isolation.serializer': throws('NotImplementedError ERR_NOT_IMPLEMENTED'),
    'fetch-bodies.quoteInFileName': 'a%22.txt',
    'language.clonedCause': ['lost'],
  },
  Errors: {
    'fetch-errors.reset': 'TypeError ECONNRESET',
    'fetch-errors.message': [false],
    'crypto-keys.invalidPem': 'Error ERR_OSSL_PEM_NO_START_LINE',
    'language.jsonErrorMessage': 'JSON Parse error: Unexpected EOF',
    'language.typeErrorMessage':
      'Object.entries requires that input parameter not be null or undefined',
  },
  Introspection: {
    'async-context.hooks': [false, false],
    'isolation.heapProfiler': throws('Error ERR_INSPECTOR_COMMAND'),
    'language.functionSource': [false],
  },
  'Built-in modules': {
    'isolation.seaModule': 'undefined',
    'isolation.transferableSignal': 'undefined',
  },
}

/** fnd's flags for the sizes of the heap and of a request's head also apply to Node. */
export const inFunctionsOnNode: Differences = {
  'Compressed responses': {
    'fetch-bodies.contentEncoding': ['text', null],
    'fetch-bodies.twoEncodings': [true, null],
  },
  'On both runtimes': {
    'http-server-limits.defaultHeaderSize': 'HTTP/1.1 200 OK',
    'isolation.threadMemoryLimit': accepted,
  },
}

export const onlyInFunctions: Differences = {
  'Compressed responses': {
    'fetch-bodies.contentEncoding': ['text', null],
  },
  'On both runtimes': {
    'http-server-limits.defaultHeaderSize': 'HTTP/1.1 200 OK',
  },
}
