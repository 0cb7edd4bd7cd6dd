package transport

import (
	"context"
	"strings"
	"sync"
	"time"
	"unicode"

	"conclave.example/conclave/internal/reasons"
)

const (
	loginPath = "/v3/auth/authenticate"
	closePath = "/v1/session/close"
	// A refused login is remembered for this long, because servers slow down clients that keep guessing.
	loginRetryDelay = time.Second
	// A login that no call waits for is repeated less often.
	wrongPasswordDelay = 30 * time.Second
)

type login struct {
	mu        sync.Mutex
	token     string // It is empty if none is needed.
	isDue     bool
	password  int                // the one that has worked
	attempts  map[string]*flight // the latest, by endpoint
	nextTryAt time.Time
	warning   string // the last one since a login has worked
}

// tokenFor waits for no login before a close, which needs only the session's secret.
func (c *Cluster) tokenFor(ctx context.Context, server *Server, call Call) (string, error) {
	if call.Path != closePath {
		return c.currentToken(ctx, server)
	}
	c.login.mu.Lock()
	defer c.login.mu.Unlock()
	return c.login.token, nil
}

// warnOfRefusal is for a password that has worked before, whose refusal may otherwise show only as the loss of a lock.
func (c *Cluster) warnOfRefusal(message string) {
	c.login.mu.Lock()
	defer c.login.mu.Unlock()
	if c.login.warning != message {
		c.login.warning = message
		c.Logger.Warn("Conclave: " + message)
	}
}

func (c *Cluster) currentToken(ctx context.Context, server *Server) (string, error) {
	l := &c.login
	l.mu.Lock()
	token, isDue := l.token, l.isDue
	l.mu.Unlock()
	if !isDue {
		return token, nil
	}
	return c.sharedLogin(ctx, server)
}

func (c *Cluster) sharedLogin(ctx context.Context, server *Server) (string, error) {
	l := &c.login
	l.mu.Lock()
	attempt := l.attempts[server.Endpoint]
	if attempt == nil || attempt.hasEnded() && (AsRefusal(attempt.err) == nil || time.Since(attempt.endedAt) > loginRetryDelay) {
		attempt = c.startFlight(func(ctx context.Context) error { return c.logIn(ctx, server) })
		l.attempts[server.Endpoint] = attempt
	}
	l.mu.Unlock()
	err := attempt.wait(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.token, err
}

func (c *Cluster) authenticate(ctx context.Context, server *Server, password string) (string, error) {
	var answer struct{ Token string }
	body := Encode(map[string]string{"name": c.User, "password": password})
	err := c.postAs(ctx, server, Call{Path: loginPath, Body: body, Timeout: c.Timeout / 2, GoesAlone: true}, "", &answer)
	return answer.Token, err
}

func isUnauthenticated(err error) bool {
	refusal := AsRefusal(err)
	return refusal != nil && refusal.Reason == "UNAUTHENTICATED"
}

func (c *Cluster) tryPasswords(ctx context.Context, server *Server) (token string, err error) {
	c.login.mu.Lock()
	first, hasWorked := c.login.password, c.login.token != ""
	c.login.mu.Unlock()
	for tried := range c.Passwords {
		password := (first + tried) % len(c.Passwords)
		if token, err = c.authenticate(ctx, server, c.Passwords[password]); err == nil {
			c.login.mu.Lock()
			c.login.password = password
			c.login.mu.Unlock()
		}
		if !isUnauthenticated(err) {
			return token, err
		}
	}
	if hasWorked {
		c.warnOfRefusal("the password was refused; user '" + c.User + "' has got a new one or was deleted")
	}
	return token, err
}

func (c *Cluster) tryPasswordFile(ctx context.Context, server *Server) (string, error) {
	file := c.PasswordFile
	for password := file.choose(); password != ""; password = file.choose() {
		token, err := c.authenticate(ctx, server, password)
		if err == nil {
			file.onAccepted(password)
		}
		if !isUnauthenticated(err) {
			return token, err
		}
		if !file.waitsAfterRefusal(password) {
			refusal := *AsRefusal(err)
			refusal.Message += " (the password is from " + file.path + ")"
			return "", &refusal
		}
	}
	message := file.waitMessage()
	c.warnOfRefusal(message)
	return "", &NoAnswer{Message: "cannot log in: " + message, NotSent: true}
}

// checkForPlainText comes before a login. If the CA was forgotten, a port with TLS refuses that, but only once the
// password has crossed the network.
func (c *Cluster) checkForPlainText(ctx context.Context, server *Server) error {
	if c.TLS != nil {
		return nil
	}
	result := server.postAlone(ctx, identifyRequest, c.Timeout/2)
	if result.err != nil {
		return &NoAnswer{Message: result.err.Error(), NotSent: true}
	}
	// A proxy may close this route with any other status, and still pass the login.
	if result.status == 400 {
		return errorOf(identifyPath, result.status, result.body)
	}
	return nil
}

func (c *Cluster) logIn(ctx context.Context, server *Server) error {
	try := c.tryPasswords
	if c.PasswordFile != nil {
		try = c.tryPasswordFile
	}
	if err := c.checkForPlainText(ctx, server); err != nil {
		return err
	}
	token, err := try(ctx, server)
	switch refusal := AsRefusal(err); {
	case MayHaveBeenApplied(err):
		return &NoAnswer{Message: "cannot log in: " + err.Error() + " (if it timed out: wrong passwords delay logins by up to 30 s)", NotSent: true}
	case err != nil && (refusal == nil || refusal.Reason != "AUTH_NOT_ENABLED"):
		return err
	case strings.ContainsFunc(token, unicode.IsControl):
		return &NoAnswer{Message: "cannot log in: its token is not fit for a header", NotSent: true}
	}
	c.login.mu.Lock()
	defer c.login.mu.Unlock()
	c.login.token, c.login.isDue, c.login.warning = token, false, ""
	return nil
}

func (c *Cluster) shouldLogInAgain(token string, err error) bool {
	refusal := AsRefusal(err)
	if c.User == "" || refusal == nil {
		return false
	}
	// If access control was off at the last login, the server may have taken the certificate's name for the user.
	if refusal.Reason != "UNAUTHENTICATED" && (token != "" || !reasons.IsDenial(refusal.Reason)) {
		return false
	}
	c.login.mu.Lock()
	defer c.login.mu.Unlock()
	if c.login.token == token {
		c.login.isDue = true
	}
	return true
}

// LogInIfEnabled reports whether there is a token now. Other calls go on meanwhile, so a wrong password costs no session.
func (c *Cluster) LogInIfEnabled(ctx context.Context, server *Server) bool {
	l := &c.login
	l.mu.Lock()
	hasToken, isTooSoon := l.token != "", time.Now().Before(l.nextTryAt)
	l.mu.Unlock()
	if hasToken || isTooSoon {
		return hasToken
	}
	token, err := c.sharedLogin(ctx, server)
	if isUnauthenticated(err) {
		c.Logger.Warn("Conclave: access control was enabled, and the user cannot log in", "user", c.User, "error", err)
		l.mu.Lock()
		l.nextTryAt = time.Now().Add(wrongPasswordDelay)
		l.mu.Unlock()
	}
	return token != ""
}

// IsPasswordRefused reports whether a password that has worked is now refused.
func (c *Cluster) IsPasswordRefused() bool {
	c.login.mu.Lock()
	defer c.login.mu.Unlock()
	return c.login.warning != ""
}
