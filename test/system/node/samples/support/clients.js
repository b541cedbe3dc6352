/** Small clients for the samples whose subject is a server or an option of `node:http`. */
import http from 'node:http'
import https from 'node:https'
import net from 'node:net'
import { buffer } from 'node:stream/consumers'
import { defer, next } from './observe.js'
import { host } from './servers.js'

export function send(url, { body, ...options } = {}) {
  const { request } = url.startsWith('https:') ? https : http
  return new Promise((resolve, reject) => {
    const onResponse = response => {
      const { statusCode: status, headers } = response
      buffer(response).then(bytes => resolve({ status, headers, bytes, text: `${bytes}` }), reject)
    }
    request(url, { agent: false, ...options }, onResponse)
      .on('error', reject)
      .end(body)
  })
}

export function post(url, type, body, headers = {}) {
  return send(url, { method: 'POST', headers: { 'content-type': type, ...headers }, body })
}

export function connect(url) {
  const socket = net.connect(Number(new URL(url).port), host).on('error', () => {})
  defer(() => socket.destroy())
  return socket
}

/** Sends the bytes unchanged, and returns all that arrives until the server closes. */
export async function exchange(url, bytes) {
  const socket = connect(url)
  const chunks = []
  socket.on('data', chunk => chunks.push(chunk)).write(bytes)
  await next(socket, 'close')
  return Buffer.concat(chunks).toString('latin1')
}

export async function statusLine(url, bytes) {
  return (await exchange(url, bytes)).split('\r\n')[0]
}

/** A `lookup` option that resolves every name to the loopback address. */
export function lookupLocally(_name, options, callback) {
  if (options.all) callback(null, [{ address: host, family: 4 }])
  else callback(null, host, 4)
}

export function refuseLookup(_name, _options, callback) {
  setImmediate(callback, Object.assign(new Error('this host is not allowed'), { code: 'EGUARD' }))
}

export function byName(url) {
  return url.replace(host, 'localhost')
}

/** Sets a variable until the end of the probe. */
export function setVariable(name, value) {
  process.env[name] = value
  defer(() => {
    process.env[name] = ''
    delete process.env[name]
  })
}
