// Finds members of groups as programs out there do: gRPC-Go's etcd resolver, and CoreDNS' etcd plugin.
//
//	discovery ENDPOINTS
//
// Serves gRPC's health service and prints its address; a line on standard input says that both groups have their member.
package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/coredns/coredns/plugin/etcd"
	"github.com/coredns/coredns/plugin/pkg/dnstest"
	"github.com/coredns/coredns/plugin/pkg/upstream"
	"github.com/coredns/coredns/plugin/test"
	"github.com/miekg/dns"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
)

const limit = 20 * time.Second

// By the name of a group alone, the call reaches its member.
func byResolver(client *clientv3.Client) (string, error) {
	builder, err := resolver.NewBuilder(client)
	if err != nil {
		return "", err
	}
	connection, err := grpc.NewClient("etcd:///services/health", grpc.WithResolvers(builder),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return "", err
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var reached peer.Peer
	_, err = grpc_health_v1.NewHealthClient(connection).Check(ctx, &grpc_health_v1.HealthCheckRequest{},
		grpc.WaitForReady(true), grpc.Peer(&reached))
	if err != nil {
		return "", err
	}
	return reached.Addr.String(), nil
}

func byDNS(client *clientv3.Client) (string, error) {
	plugin := &etcd.Etcd{Client: client, PathPrefix: "skydns", Zones: []string{"test."}, Upstream: upstream.New()}
	question := new(dns.Msg)
	question.SetQuestion("web.test.", dns.TypeA)
	recorder := dnstest.NewRecorder(&test.ResponseWriter{})
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if _, err := plugin.ServeDNS(ctx, recorder, question); err != nil {
		return "", err
	}
	var found []string
	for _, answer := range recorder.Msg.Answer {
		if address, ok := answer.(*dns.A); ok {
			found = append(found, address.A.String())
		}
	}
	return strings.Join(found, ","), nil
}

func run() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	fmt.Println(listener.Addr())
	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ","), DialTimeout: limit})
	if err != nil {
		return err
	}
	defer client.Close()
	reached, err := byResolver(client)
	if err != nil {
		return fmt.Errorf("gRPC's resolver: %w", err)
	}
	fmt.Println("resolver", reached)
	named, err := byDNS(client)
	if err != nil {
		return fmt.Errorf("CoreDNS: %w", err)
	}
	fmt.Println("dns", named)
	return nil
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
