// Package wire has the messages of sessions and watches, in protobuf's binary format and in its JSON mapping.
package wire

import (
	"bytes"
	"strconv"
	"time"
)

// Fields is a request that needs no type of its own.
type Fields = map[string]any

// Int is a 64-bit integer, which arrives as a string or as a number.
type Int int64

func (i *Int) UnmarshalJSON(text []byte) error {
	parsed, err := strconv.ParseInt(string(bytes.Trim(text, `"`)), 10, 64)
	*i = Int(parsed)
	return err
}

// Uint is like Int, without a sign.
type Uint uint64

func (u *Uint) UnmarshalJSON(text []byte) error {
	parsed, err := strconv.ParseUint(string(bytes.Trim(text, `"`)), 10, 64)
	*u = Uint(parsed)
	return err
}

// Duration reads the integer as milliseconds.
func (i Int) Duration() time.Duration { return time.Duration(i) * time.Millisecond }

// Milliseconds rounds up, because no delay may be short.
func Milliseconds(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

// Answer has the fields of the answers to all calls of a session.
type Answer struct {
	Claims   []ClaimState `json:"claims"`
	Token    Int          `json:"token"`
	Revision Int          `json:"revision"`
	Held     bool         `json:"held"`
	Again    bool         `json:"again"`
	Gone     bool         `json:"gone"`
	Results  []string     `json:"results"`
	Kept     *struct{}    `json:"kept"`
	Place    Place        `json:"place"`
}

// Notice has the fields of all notifications about a claim.
type Notice struct {
	Name, Member string
	Token, By    Int
	Reason, Note string
}

// Notice returns nil if the message is no notification about a claim.
func (m *SessionResponse) Notice() *Notice {
	switch {
	case m.Granted != nil:
		return &Notice{Name: m.Granted.Name, Token: m.Granted.Token}
	case m.Lost != nil:
		return &Notice{Name: m.Lost.Name, Token: m.Lost.Token, Reason: m.Lost.Reason, Note: m.Lost.Note}
	case m.Replaced != nil:
		return &Notice{Name: m.Replaced.Group, Member: m.Replaced.Member, By: m.Replaced.By}
	case m.ReleaseRequested != nil:
		return &Notice{Name: m.ReleaseRequested.Name, Token: m.ReleaseRequested.Token, Note: m.ReleaseRequested.Note}
	}
	return nil
}
