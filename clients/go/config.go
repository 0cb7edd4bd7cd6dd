package conclave

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"conclave.example/conclave/internal/limits"
	"conclave.example/conclave/internal/transport"
)

const defaultTTL = 10 * time.Second

// Config describes a client. An empty field takes the environment variable that is named beside it.
type Config struct {
	// Endpoints are HOST:PORT, with or without https://. CONCLAVE_ENDPOINTS, or else 127.0.0.1:2379.
	Endpoints []string
	// These are the paths of PEM files, any of which turns TLS on. CONCLAVE_CACERT, CONCLAVE_CERT and CONCLAVE_KEY.
	// New connections use the files as they are then.
	CACert, Cert, Key string
	// TLS replaces the three files.
	TLS *tls.Config
	// The client logs in when it must, and also works while access control is off. CONCLAVE_USER and CONCLAVE_PASSWORD.
	User, Password string
	// ClusterID restricts the client to the servers of one cluster. `conclave status` shows it. CONCLAVE_CLUSTER_ID.
	ClusterID string
	// TTL is how long after this client was last heard of others get its locks. The default is ten seconds.
	TTL time.Duration
	// Timeout limits each call that waits for no other client, whatever its context. The default is ten seconds.
	Timeout time.Duration
	// Logger gets outages and the failures of workers' functions. The default is [slog.Default]. Its handler is called on
	// another goroutine, and may block or panic without harm to the client. Beyond 1,000 waiting lines, new ones are dropped.
	Logger *slog.Logger
	// IgnoreEnvironment leaves empty fields empty.
	IgnoreEnvironment bool
	// OnlyGivenEndpoints keeps the client from learning the addresses of the cluster's members, which it otherwise uses
	// when no endpoint works. CONCLAVE_LEARN_ADDRESSES=off.
	OnlyGivenEndpoints bool
	// PasswordFile has the password if Password is empty. Each login reads it again, and a client that has logged in
	// before and is then refused waits for it to change. CONCLAVE_PASSWORD_FILE.
	PasswordFile string
	// InjectHeaders adds headers to the tasks of each enqueue, such as the trace in its ctx. A task's own headers win. If it
	// panics or exceeds their 2 KiB, the tasks go without what it adds.
	InjectHeaders func(ctx context.Context, headers map[string]string)
}

func (c Config) setting(given, variable string) string {
	if c.IgnoreEnvironment {
		return given
	}
	return cmp.Or(given, os.Getenv("CONCLAVE_"+variable))
}

func (c Config) options() (options transport.Options, err error) {
	options = transport.Options{User: c.setting(c.User, "USER"), Passwords: c.passwords(),
		TTL: cmp.Or(c.TTL, defaultTTL), Timeout: cmp.Or(c.Timeout, 10*time.Second), Logger: cmp.Or(c.Logger, slog.Default())}
	if err := firstError(checkRange("TTL", options.TTL, limits.TTLMin, limits.TTLMax),
		checkRange("Timeout", options.Timeout, time.Millisecond, limits.TTLMax)); err != nil {
		return options, err
	}
	if file := c.passwordFile(); options.User != "" && file != "" {
		if options.PasswordFile, err = transport.FollowPasswordFile(file); err != nil {
			return options, invalid("cannot read the password: %v", err)
		}
	} else if options.User != "" && options.Passwords[0] == "" {
		return options, invalid("a user needs a password: set Config.Password, Config.PasswordFile, CONCLAVE_PASSWORD or CONCLAVE_PASSWORD_FILE")
	}
	switch learning := c.setting("", "LEARN_ADDRESSES"); strings.ToLower(strings.TrimSpace(learning)) {
	case "", "on", "true", "yes", "1":
		options.LearnsAddresses = !c.OnlyGivenEndpoints
	case "off", "false", "no", "0":
	default:
		return options, invalid("CONCLAVE_LEARN_ADDRESSES must be on or off, not %q", learning)
	}
	pin := c.setting(c.ClusterID, "CLUSTER_ID")
	if options.Pin = transport.ParseClusterName(pin); pin != "" && options.Pin.ID == 0 {
		return options, invalid("ClusterID or CONCLAVE_CLUSTER_ID must be a cluster's id in hexadecimal, as `conclave status` shows it, not %q", pin)
	}

	listed := cmp.Or(strings.Join(c.Endpoints, ","), strings.TrimSpace(c.setting("", "ENDPOINTS")), "127.0.0.1")
	addresses := strings.Fields(strings.ReplaceAll(listed, ",", " "))
	if len(addresses) == 0 {
		return options, invalid("the list of endpoints is empty")
	}
	caCert, cert, key := c.setting(c.CACert, "CACERT"), c.setting(c.Cert, "CERT"), c.setting(c.Key, "KEY")
	switch {
	case c.TLS != nil:
		options.TLS = func() *tls.Config { return c.TLS }
	case key != "" && cert == "":
		return options, invalid("a key needs its certificate: set Config.Cert or CONCLAVE_CERT")
	case caCert+cert != "" || strings.Contains(strings.ToLower(listed), "https://"):
		if options.TLS, err = transport.FollowTLSFiles(caCert, cert, cmp.Or(key, cert)); err != nil {
			return options, invalid("%v", err)
		}
		options.CertFile = cert
	}
	for _, address := range addresses {
		endpoint, err := parseEndpoint(address, options.TLS != nil)
		if err != nil {
			return options, err
		}
		if !slices.Contains(options.Endpoints, endpoint) {
			options.Endpoints = append(options.Endpoints, endpoint)
		}
	}
	return options, nil
}

func parseEndpoint(address string, usesTLS bool) (string, error) {
	if strings.Contains(address, "@") {
		return "", invalid("an endpoint cannot contain a user or password: set Config.User and Config.Password")
	}
	malformed := invalid("the endpoint %q is not HOST:PORT; an IPv6 address needs brackets", address)
	text := address
	if !strings.Contains(text, "://") {
		text = "//" + text
	}
	parsed, err := url.Parse(text)
	if err != nil || parsed.Hostname() == "" || strings.Trim(parsed.Path, "/") != "" || parsed.RawQuery != "" ||
		!slices.Contains([]string{"", "http", "https"}, parsed.Scheme) || strings.Count(parsed.Host, ":") > 1 && parsed.Host[0] != '[' {
		return "", malformed
	}
	port := cmp.Or(parsed.Port(), "2379")
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return "", malformed
	}
	if usesTLS && parsed.Scheme == "http" {
		return "", invalid("the endpoint %q asks for plain text, but a certificate or another endpoint asks for TLS", address)
	}
	return net.JoinHostPort(parsed.Hostname(), port), nil
}

// passwordFile lets a field win over a variable, and then a password over a file.
func (c Config) passwordFile() string {
	if c.Password != "" || c.PasswordFile == "" && c.setting("", "PASSWORD") != "" {
		return ""
	}
	return c.setting(c.PasswordFile, "PASSWORD_FILE")
}

// passwords drops the line end that a Secret made from a file has. The password may really end with one, however.
func (c Config) passwords() []string {
	password := c.setting(c.Password, "PASSWORD")
	line, hasEnd := strings.CutSuffix(password, "\n")
	if line = strings.TrimSuffix(line, "\r"); hasEnd && line != "" && c.Password == "" {
		return []string{line, password}
	}
	return []string{password}
}
