import { catalog } from './catalog.ts'

export default () => `${catalog.length} products on sale\n`
