// Package wire has the messages of proto/conclave/v1 that a session uses, in protobuf's JSON mapping.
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

// Duration reads the integer as milliseconds.
func (i Int) Duration() time.Duration { return time.Duration(i) * time.Millisecond }

// Milliseconds rounds up, because no delay may be short.
func Milliseconds(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

type Acquire struct {
	Names       []string `json:"names"`
	Try         bool     `json:"try,omitempty"`
	LockDelayMs int64    `json:"lock_delay_ms,omitempty"`
	Note        string   `json:"note,omitempty"`
	AtOnce      uint32   `json:"at_once,omitempty"`
}

// Release also serves to resign.
type Release struct {
	Name  string `json:"name"`
	Token int64  `json:"token"`
}

type Place struct {
	Index    Int `json:"index"`
	Revision Int `json:"revision"`
}

type Membership struct {
	Group  string `json:"group"`
	Member string `json:"member"`
}

type Attach struct {
	Secret      []byte       `json:"secret"`
	Incarnation uint64       `json:"incarnation"`
	Place       Place        `json:"place"`
	Members     []Membership `json:"members,omitempty"`
}

type Claim struct {
	Name    string `json:"name"`
	Token   Int    `json:"token"`
	Granted bool   `json:"granted"`
}

// Answer has the fields of the answers to all calls of a session.
type Answer struct {
	Claims   []Claim   `json:"claims"`
	Token    Int       `json:"token"`
	Revision Int       `json:"revision"`
	Held     bool      `json:"held"`
	Results  []string  `json:"results"`
	Kept     *struct{} `json:"kept"`
	Place    Place     `json:"place"`
}

// Notice has the fields of all notifications about a claim.
type Notice struct {
	Membership
	Name   string `json:"name"`
	Token  Int    `json:"token"`
	Reason string `json:"reason"`
	Note   string `json:"note"`
	By     Int    `json:"by"`
}

type Attached struct {
	Claims  []Claim      `json:"claims"`
	Members []Membership `json:"members"`
}

type Item struct {
	Name     string `json:"item"`
	Token    Int    `json:"token"`
	Value    []byte `json:"value"`
	IsLarge  bool   `json:"large"`
	Attempts int    `json:"attempts"`
	Revision Int    `json:"revision"`
}

type Items struct {
	Source  string `json:"pool"`
	Whole   bool   `json:"whole"`
	More    bool   `json:"more"`
	Yours   []Item `json:"yours"`
	Wanted  []Item `json:"wanted"`
	Lost    []Item `json:"lost"`
	Changed []Item `json:"changed"`
}

// Event is a line of a session's event stream. A heartbeat has only a place.
type Event struct {
	Place            Place     `json:"place"`
	Attached         *Attached `json:"attached"`
	Ended            *Notice   `json:"ended"`
	Items            *Items    `json:"items"`
	Granted          *Notice   `json:"granted"`
	Lost             *Notice   `json:"lost"`
	Replaced         *Notice   `json:"replaced"`
	ReleaseRequested *Notice   `json:"release_requested"`
}
