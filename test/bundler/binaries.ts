/** The headers of binaries for several platforms, without any code. */

function header(magic: string, write: (bytes: Buffer) => void, names = ''): Buffer {
  const bytes = Buffer.alloc(128)
  bytes.write(magic, 'hex')
  write(bytes)
  return Buffer.concat([bytes, Buffer.from(`\0${names}\0napi_`)])
}

const elf = (machine: number, names: string) =>
  header('7f454c460201', bytes => bytes.writeUInt16LE(machine, 18), names)

export const binaries = {
  linux: elf(62, 'GLIBC_2.17'),
  arm: elf(183, 'GLIBC_2.17'),
  musl: elf(62, 'libc.musl-x86_64.so.1'),
  mac: header('cffaedfe0c000001', () => {}),
  windows: header('4d5a', bytes => {
    bytes.writeUInt32LE(64, 60)
    bytes.write('504500006486', 64, 'hex')
  }),
}
