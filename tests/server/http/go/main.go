// Go's http.Client, which speaks HTTP/2 where a server with TLS offers it.
//
//	web get CA URL...          prints the protocol, the status and the length of each answer
//	web relay CA CERT KEY URL  takes HTTP/1.1 on a free port of loopback, which it prints, and passes it on to URL
package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return value
}

func transport(ca string) *http.Transport {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(must(os.ReadFile(ca))) {
		fmt.Fprintln(os.Stderr, "no certificate in", ca)
		os.Exit(1)
	}
	made := http.DefaultTransport.(*http.Transport).Clone()
	made.TLSClientConfig = &tls.Config{RootCAs: pool}
	return made
}

func get(ca string, urls []string) {
	client := http.Client{Transport: transport(ca), Timeout: 30 * time.Second}
	for _, each := range urls {
		answer := must(client.Get(each))
		body := must(io.ReadAll(answer.Body))
		answer.Body.Close()
		fmt.Println(answer.Proto, answer.StatusCode, len(body))
	}
}

func relay(ca, certificate, key, to string) {
	next := transport(ca)
	next.TLSClientConfig.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(certificate, key))}
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(to)))
	proxy.Transport = next
	proxy.FlushInterval = -1
	proxy.ModifyResponse = func(answer *http.Response) error {
		if answer.ProtoMajor != 2 {
			return fmt.Errorf("answered over %s", answer.Proto)
		}
		return nil
	}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	must(0, http.Serve(listener, proxy))
}

func main() {
	if len(os.Args) > 3 && os.Args[1] == "get" {
		get(os.Args[2], os.Args[3:])
	} else if len(os.Args) == 6 && os.Args[1] == "relay" {
		relay(os.Args[2], os.Args[3], os.Args[4], os.Args[5])
	} else {
		os.Exit(64)
	}
}
