FROM scratch
COPY . /usr/
USER 65532:65532
ENTRYPOINT ["/usr/bin/conclave"]
