"""Certificates of the shape that SPIRE gives to workloads: a root, a short-lived issuer, and leaves that are named by a URI."""
import pathlib
import subprocess
import time


class WorkloadAuthority:
    def __init__(self, directory, parent=None, uri="spiffe://corp.example"):
        """`parent` has the paths of the certificate and the key that sign the root, if it is not its own.

        The certificates of the CAs have the `uri`, unless it is None. It may be changed before rotate_issuer().
        """
        self.uri = uri
        self.directory = pathlib.Path(directory)
        self.directory.mkdir(parents=True)
        (self.directory / "index").touch()
        (self.directory / "ca.conf").write_text(
            "[ca]\ndefault_ca=here\n[here]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\n"
            "copy_extensions=copy\nunique_subject=no\npolicy=any\n[any]\nO=optional\nCN=optional\n")
        self.bundle = self.directory / "root.pem"
        self._issuers = 0
        self._make_authority("root", *(["-CA", parent[0], "-CAkey", parent[1]] if parent else []))
        self.rotate_issuer()

    def _openssl(self, *arguments):
        return subprocess.run(["openssl", *map(str, arguments)], cwd=self.directory, check=True, timeout=30, capture_output=True).stdout

    def _request(self, key, subject, extensions, *more):
        self._openssl("req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", key, "-subj", subject,
                      *(word for extension in extensions for word in ("-addext", extension)), *more)

    def _make_authority(self, name, *signer):
        self._request(f"{name}.key", f"/O=SPIFFE/serialNumber={name}",
                      ["keyUsage=critical,keyCertSign,cRLSign", *([f"subjectAltName=URI:{self.uri}"] if self.uri else [])],
                      "-x509", "-days", "1", "-out", f"{name}.pem", *signer)

    def rotate_issuer(self):
        self._issuers += 1
        self._make_authority(f"issuer{self._issuers}", "-CA", "root.pem", "-CAkey", "root.key")

    def issue(self, name, uris, subject="/O=SPIRE", until=None, usage="digitalSignature,keyAgreement", is_ca=False):
        """Writes the chain and its key, or replaces them, and returns their paths as `cert` and `key`. It lasts an hour by default."""
        names = [f"subjectAltName={','.join(f'URI:{uri}' for uri in uris)}"] if uris else []
        self._request("new.key", subject, [f"basicConstraints=critical,CA:{str(is_ca).upper()}", f"keyUsage=critical,{usage}",
                                           "extendedKeyUsage=serverAuth,clientAuth", *names], "-out", "new.csr")
        issuer = f"issuer{self._issuers}"
        leaf = self._openssl("ca", "-batch", "-notext", "-config", "ca.conf", "-cert", f"{issuer}.pem", "-keyfile", f"{issuer}.key",
                             "-in", "new.csr", "-enddate", time.strftime("%Y%m%d%H%M%SZ", time.gmtime(until or time.time() + 3600)))
        files = {"cert": self.directory / f"{name}.pem", "key": self.directory / f"{name}.key"}
        files["cert"].write_bytes(leaf + (self.directory / f"{issuer}.pem").read_bytes())
        (self.directory / "new.key").chmod(0o600)
        (self.directory / "new.key").replace(files["key"])
        return files
