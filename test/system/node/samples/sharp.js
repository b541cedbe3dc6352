import { buffer } from 'node:stream/consumers'
import sharp from 'sharp'
import { failure, sample } from './support/observe.js'

const create = { width: 300, height: 200, channels: 3, background: 'red' }
const png = () => sharp({ create }).png().toBuffer()

export default sample({
  async resizeAsStream() {
    const resized = await buffer(
      sharp()
        .resize(30)
        .webp()
        .end(await png()),
    )
    const { format, width, height } = await sharp(resized).metadata()
    return [format, width, height]
  },
  pixelLimit: async () =>
    failure(sharp(await png(), { limitInputPixels: 100 }).toBuffer(), error => error.message),
  truncated: async () => failure(sharp((await png()).subarray(0, 200)).toBuffer()),
})
