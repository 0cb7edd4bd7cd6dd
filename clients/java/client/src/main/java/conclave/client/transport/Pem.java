package conclave.client.transport;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;
import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.SignatureException;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.interfaces.RSAKey;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** Makes a TLS context from the PEM files that Conclave's other clients take, and a new one whenever they have changed. */
public final class Pem {
  private static final int INTEGER = 0x02;
  private static final int OCTET_STRING = 0x04;
  private static final int SEQUENCE = 0x30;

  private record Texts(String ca, String certificate, String key) {}

  private final Path ca;
  private final Path certificate;
  private final Path keyFile;
  private Texts loaded;
  private TlsContext context;
  private ClientCertificate reported;
  /** Making a context can take seconds in a busy JVM, but cannot hang. The previous certificate may no longer be accepted. */
  private volatile boolean isBuilding;

  private Pem(Path ca, Path certificate, Path keyFile) {
    this.ca = ca;
    this.certificate = certificate;
    this.keyFile = keyFile;
  }

  /** Each path may be null. Without a CA the JVM's trust store is used, and without a key file the key is beside the certificate. */
  public static LastGood<TlsContext> context(Path ca, Path certificate, Path key) {
    if (key != null && certificate == null) {
      throw new IllegalArgumentException("a key needs its certificate: use certificate() of the builder, or set CONCLAVE_CERT");
    }
    if (ca == null && certificate == null) {
      try {
        return TlsContext.constant(SSLContext.getDefault());
      } catch (GeneralSecurityException error) {
        throw new IllegalArgumentException("cannot set up TLS: " + error, error);
      }
    }
    Pem files = new Pem(ca, certificate, key == null ? certificate : key);
    return new LastGood<>(files.load(), files::loadAndJudge, () -> !files.isBuilding);
  }

  /** Warns once of each overdue certificate. While the files are unusable, that is the last good one. */
  private synchronized TlsContext loadAndJudge() {
    try {
      return load();
    } finally {
      ClientCertificate latest = context.certificate();
      if (latest != null && latest.isOverdue() && !latest.equals(reported)) {
        reported = latest;
        LOG.log(WARNING, "Conclave: " + latest.complaint());
      }
    }
  }

  /** It compares the contents, because a time of change says nothing about a symbolic link that was swapped. */
  private synchronized TlsContext load() {
    Texts texts = new Texts(read("the CA certificate", ca), read("the certificate", certificate), read("the key", keyFile));
    if (!texts.equals(loaded)) {
      try {
        isBuilding = true;
        SSLContext made = SSLContext.getInstance("TLS");
        made.init(certificate == null ? null : identity(texts), ca == null ? null : trust(texts), null);
        context = new TlsContext(made, certificate == null ? null : leafOf(texts));
        loaded = texts;
      } catch (IOException | GeneralSecurityException error) {
        throw new IllegalArgumentException("cannot set up TLS: " + error, error);
      } finally {
        isBuilding = false;
      }
    }
    return context;
  }

  private ClientCertificate leafOf(Texts texts) throws IOException, GeneralSecurityException {
    X509Certificate leaf = (X509Certificate) certificates(texts.certificate()).getFirst();
    return new ClientCertificate(certificate, leaf.getNotBefore().toInstant(), leaf.getNotAfter().toInstant());
  }

  private static String read(String what, Path file) {
    try {
      return file == null ? "" : Files.readString(file, ISO_8859_1);
    } catch (IOException error) {
      throw new IllegalArgumentException("cannot load " + what + " " + file + ": " + error, error);
    }
  }

  private TrustManager[] trust(Texts texts) {
    try {
      KeyStore store = emptyStore();
      for (Certificate each : certificates(texts.ca())) {
        store.setCertificateEntry("ca" + store.size(), each);
      }
      TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      factory.init(store);
      return factory.getTrustManagers();
    } catch (IOException | GeneralSecurityException error) {
      throw new IllegalArgumentException("cannot load the CA certificate " + ca + ": " + error, error);
    }
  }

  private KeyManager[] identity(Texts texts) {
    try {
      List<Certificate> chain = certificates(texts.certificate());
      PrivateKey key = privateKey(texts.key(), chain.get(0).getPublicKey());
      char[] password = "in memory only".toCharArray();
      KeyStore store = emptyStore();
      store.setKeyEntry("client", key, password, inOrder(chain).toArray(Certificate[]::new));
      KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      factory.init(store, password);
      return factory.getKeyManagers();
    } catch (IOException | GeneralSecurityException error) {
      throw new IllegalArgumentException("cannot load the certificate " + certificate + " with the key in " + keyFile + ": " + error,
          error);
    }
  }

  /** The JDK wants each certificate to be followed by its issuer. Other clients only need their own to come first. */
  private static List<Certificate> inOrder(List<Certificate> saved) {
    List<Certificate> chain = new ArrayList<>(saved.subList(0, 1));
    for (int i = 0; i < chain.size(); i++) {
      X509Certificate last = (X509Certificate) chain.get(i);
      saved.stream()
          .filter(each -> !chain.contains(each) && ((X509Certificate) each).getSubjectX500Principal().equals(last.getIssuerX500Principal()))
          .findFirst().ifPresent(chain::add);
    }
    return chain;
  }

  private static PrivateKey privateKey(String text, PublicKey ofCertificate) throws IOException, GeneralSecurityException {
    List<byte[]> keys = new ArrayList<>(blocks(text, "PRIVATE KEY"));
    blocks(text, "(?:RSA|EC) PRIVATE KEY").forEach(traditional -> keys.add(toPkcs8(traditional, ofCertificate)));
    if (keys.isEmpty()) {
      throw new IOException("it has no unencrypted key in PEM; `openssl pkey` decrypts a key");
    }
    PrivateKey key;
    try {
      key = KeyFactory.getInstance(ofCertificate.getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(keys.get(0)));
    } catch (InvalidKeySpecException error) {
      throw new IOException("the key does not match the certificate, which needs a valid key for " + ofCertificate.getAlgorithm(), error);
    }
    if (!matches(key, ofCertificate)) {
      throw new IOException("the key does not match the certificate");
    }
    return key;
  }

  private static boolean matches(PrivateKey key, PublicKey ofCertificate) throws GeneralSecurityException {
    if (key instanceof RSAKey own && ofCertificate instanceof RSAKey certified) {
      return own.getModulus().equals(certified.getModulus());
    }
    Signature signature = Signature.getInstance(key.getAlgorithm().equals("EC") ? "SHA256withECDSA" : key.getAlgorithm());
    signature.initSign(key);
    signature.update(ofCertificate.getEncoded());
    byte[] signed = signature.sign();
    signature.initVerify(ofCertificate);
    signature.update(ofCertificate.getEncoded());
    try {
      return signature.verify(signed);
    } catch (SignatureException ofAnotherCurve) {
      return false;
    }
  }

  /** The JDK reads only PKCS #8. That is a version, the same name of the algorithm as in the public key, and the traditional key. */
  private static byte[] toPkcs8(byte[] traditional, PublicKey ofCertificate) {
    ByteBuffer publicKey = ByteBuffer.wrap(ofCertificate.getEncoded());
    readDerHeader(publicKey);
    byte[] algorithm = new byte[readDerHeader(publicKey)];
    publicKey.get(algorithm);
    return der(SEQUENCE, der(INTEGER, new byte[] {0}), der(SEQUENCE, algorithm), der(OCTET_STRING, traditional));
  }

  /** Moves to the content of the next value, and returns its length. */
  private static int readDerHeader(ByteBuffer input) {
    input.get();
    int first = input.get() & 0xff;
    if (first < 0x80) {
      return first;
    }
    byte[] length = new byte[first - 0x80];
    input.get(length);
    return new BigInteger(1, length).intValue();
  }

  private static byte[] der(int tag, byte[]... parts) {
    int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
    ByteArrayOutputStream output = new ByteArrayOutputStream();
    output.write(tag);
    if (length < 0x80) {
      output.write(length);
    } else {
      int digits = (Integer.SIZE - Integer.numberOfLeadingZeros(length) + 7) / 8;
      output.write(0x80 + digits);
      output.write(ByteBuffer.allocate(Integer.BYTES).putInt(length).array(), Integer.BYTES - digits, digits);
    }
    Arrays.stream(parts).forEach(output::writeBytes);
    return output.toByteArray();
  }

  private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    return store;
  }

  private static List<Certificate> certificates(String text) throws IOException, GeneralSecurityException {
    List<Certificate> found = new ArrayList<>();
    for (byte[] block : blocks(text, "CERTIFICATE")) {
      found.add(CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(block)));
    }
    if (found.isEmpty()) {
      throw new IOException("it has no certificate in PEM");
    }
    return found;
  }

  private static List<byte[]> blocks(String text, String label) {
    return Pattern.compile("-----BEGIN " + label + "-----([^-]*)-----END").matcher(text).results()
        .map(block -> Base64.getMimeDecoder().decode(block.group(1)))
        .toList();
  }
}
