/** Reads `/proc/<pid>/mountinfo`. Pure. */

export interface Mount {
  /** The major and minor number of its file system. */
  readonly device: string
  /** The directory of the file system that is mounted. It is not `/` for a bind mount. */
  readonly root: string
  readonly point: string
  readonly options: readonly string[]
  readonly type: string
  readonly fileSystemOptions: readonly string[]
}

export function parseMountInfo(text: string): Mount[] {
  return text
    .split('\n')
    .filter(line => line.includes(' - '))
    .map(line => {
      const [left = '', right = ''] = line.split(' - ')
      const [, , device = '', root = '', point = '', options = ''] = left.split(' ')
      const [type = '', , fileSystemOptions = ''] = right.split(' ')
      return {
        device,
        root: unescapePath(root),
        point: unescapePath(point),
        options: options.split(','),
        type,
        fileSystemOptions: fileSystemOptions.split(','),
      }
    })
}

/** The mount that holds a path without links. A later one at the same point hides the earlier. */
export function mountHolding(path: string, mounts: readonly Mount[]): Mount | undefined {
  return mounts
    .filter(({ point }) => point === '/' || `${path}/`.startsWith(`${point}/`))
    .sort((a, b) => a.point.length - b.point.length)
    .at(-1)
}

function unescapePath(text: string): string {
  return text.replace(/\\(\d{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)))
}
