import { webUrl } from '../lib/format.ts'
import { Copy } from './basics.tsx'

/** A URL in a list. It is a link if a browser can open it as it is. */
export function Address({ url, isPage = true }: { url: string; isPage?: boolean }) {
  return (
    <>
      <code class="grow">
        {isPage && !url.includes('*') && webUrl(url) ? (
          <a href={url} target="_blank" rel="noopener noreferrer">
            {url}
          </a>
        ) : (
          url
        )}
      </code>
      <Copy text={url} what="address" />
    </>
  )
}
