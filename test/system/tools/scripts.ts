/** Shell scripts that use common programs of the host, and print a digest of what they made. */

const page = `printf '<html><body><h1>Dear Ada</h1><p>Grüße</p></body></html>' > in.html`
const postscript = `printf '/Times-Roman findfont 40 scalefont setfont
  72 400 moveto (Ada) show showpage' > in.ps`
/** Only the pixels of a PDF are the same in every run. */
const pixels = 'gs -q -sDEVICE=pgmraw -r40 -o in.pgm in.pdf; md5sum in.pgm'
const offline = '--disable-quic --no-first-run --disable-background-networking --disable-sync'
const java = `import java.security.*;
  class Main { public static void main(String[] args) throws Exception {
    System.out.println(javax.crypto.Cipher.getMaxAllowedKeyLength("AES"));
    var trust = javax.net.ssl.TrustManagerFactory.getInstance("PKIX");
    trust.init((KeyStore) null);
    var manager = (javax.net.ssl.X509TrustManager) trust.getTrustManagers()[0];
    System.out.println(manager.getAcceptedIssuers().length);
    System.out.println(java.net.InetAddress.getLocalHost() != null);
    System.out.println(new java.io.File(System.getProperty("user.home")).isAbsolute());
  } }`

export const toolScripts = {
  Chromium: `${page}
    chromium --headless --no-sandbox --disable-gpu ${offline} --no-pdf-header-footer \\
      --print-to-pdf=in.pdf in.html >&2
    ${pixels}`,
  LibreOffice: `${page}; soffice --headless --convert-to pdf in.html >&2; ${pixels}`,
  ImageMagick: `convert -list policy | grep -c rights; convert -list font | grep -c Font:
    convert -size 200x60 xc:LightGoldenrod -font Helvetica -annotate +10+40 Ada in.ppm
    md5sum in.ppm`,
  Ghostscript: `${postscript}; ps2pdf in.ps in.pdf; ${pixels}
    gs -q -dNODISPLAY -dBATCH -c '/UniJIS-UTF8-H /CMap findresource /CMapName get =='`,
  ffmpeg: `ffmpeg -v error -f lavfi -i testsrc=d=1:s=160x120 -vf drawtext=text=Ada -threads 1 a.mp4
    ffmpeg -v error -i a.mp4 -f md5 -`,
  Java: `echo '${java}' > Main.java; java Main.java`,
} as const
