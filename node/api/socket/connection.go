package socket

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/covey-dev/covey/internal/budget"
)

const (
	// Memory estimates what an open connection takes: its request, three stacks and the buffers.
	Memory = 64 << 10
	// lifetime is API Gateway's. It bounds how long a client outlasts what its authorizer has checked.
	lifetime = 2 * time.Hour
	// pingEvery is below the minute after which nginx and most load balancers close a silent connection.
	pingEvery = 25 * time.Second
	// readTimeout is how long a message may take to arrive, once it has begun.
	readTimeout = 30 * time.Second
	// writeTimeout is how long a client that has stopped reading can hold up a broadcast.
	writeTimeout = 5 * time.Second
	// maxEarly is how many messages a connection keeps until its handshake has finished.
	maxEarly = 8
)

// Connection is one WebSocket. Its methods are safe for concurrent use.
type Connection struct {
	hub *Hub
	address
	id     ID
	memory int64
	meter  meter
	// ending is done once the connection begins to close. Its cause is a websocket.CloseError.
	ending context.Context
	end    context.CancelCauseFunc

	mu    sync.Mutex      // guards the rest
	ws    *websocket.Conn // nil until the early messages have been sent
	early [][]byte
	info  Info
}

// Receiver is what a connection serves.
type Receiver interface {
	// Receive handles one message. The connection waits for it before it passes on the next.
	Receive(ctx context.Context, message []byte)
	// Current reports whether the connection's route still is as it was. If not, the connection closes.
	Current() bool
}

// Serve finishes the handshake, and blocks until the connection has closed and its last message has been
// handled. It returns the status and the reason of the closing. subprotocol may be empty. The caller must have
// checked the request's origin.
func (c *Connection) Serve(w http.ResponseWriter, r *http.Request, subprotocol string, to Receiver) (status int, reason string) {
	ws, err := websocket.Accept(meteredWriter{w, &c.meter}, r, &websocket.AcceptOptions{InsecureSkipVerify: true, Subprotocols: []string{subprotocol}})
	if err != nil { // Accept has responded
		c.close(websocket.StatusProtocolError, "the handshake failed")
	} else {
		ws.SetReadLimit(MaxMessage)
		var keeping sync.WaitGroup
		keeping.Go(func() { c.keep(ws, to) }) // it ends with c.ending
		c.open(ws)
		c.receive(r.Context(), ws, to)
		keeping.Wait()
	}
	closed := c.closing()
	return int(closed.Code), closed.Reason
}

// Release forgets the connection. Call it once, when all work for the connection is done.
func (c *Connection) Release() {
	c.close(websocket.StatusAbnormalClosure, "")
	c.hub.remove(c)
}

// Send writes a message, as text if it is valid UTF-8. It fails with [ErrGone] or [ErrNotOpen].
func (c *Connection) Send(message []byte) error {
	c.mu.Lock()
	ws := c.ws
	waits := ws == nil && len(c.early) < maxEarly
	if waits {
		c.early = append(c.early, message)
	}
	c.mu.Unlock()
	switch {
	case waits:
		return nil
	case ws == nil:
		return ErrNotOpen
	}
	return c.write(ws, message)
}

// write does not take the sender's context, because the library closes the connection when that ends.
func (c *Connection) write(ws *websocket.Conn, message []byte) error {
	kind := websocket.MessageBinary
	if utf8.Valid(message) {
		kind = websocket.MessageText
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	late := time.AfterFunc(writeTimeout, func() {
		c.close(websocket.StatusPolicyViolation, "the client reads too slowly") // before the reader fails, and gives a vaguer reason
		cancel()
	})
	defer late.Stop()
	if err := ws.Write(ctx, kind, message); err != nil {
		return ErrGone
	}
	return nil
}

// open sends the early messages, and then lets others write.
func (c *Connection) open(ws *websocket.Conn) {
	for {
		c.mu.Lock()
		early := c.early
		c.early = nil
		if len(early) == 0 {
			c.ws = ws
		}
		c.mu.Unlock()
		if len(early) == 0 {
			return
		}
		for _, message := range early {
			_ = c.write(ws, message) // the reader finds the failure too
		}
	}
}

// receive passes on messages until the connection ends. It reads ahead by one, so that it answers pings
// while a message is being handled.
func (c *Connection) receive(ctx context.Context, ws *websocket.Conn, to Receiver) {
	var handling sync.WaitGroup
	defer handling.Wait()
	for {
		ctx, release := budget.Fork(ctx)
		_ = budget.From(ctx).Assign(c.payer.Kind, c.payer.Name) // an empty hold always fits
		message, err := c.read(ctx, ws)
		if err != nil {
			c.fail(err)
		}
		handling.Wait()
		c.checkRoute(to)
		if c.ending.Err() != nil {
			release()
			return
		}
		handling.Go(func() {
			defer release()
			to.Receive(ctx, message)
		})
	}
}

func (c *Connection) read(ctx context.Context, ws *websocket.Conn) ([]byte, error) {
	_, r, err := ws.Reader(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	c.info.LastActiveAt = time.Now()
	c.mu.Unlock()
	late := time.AfterFunc(readTimeout, func() { c.close(websocket.StatusPolicyViolation, "a message took too long to arrive") })
	defer late.Stop()
	defer c.meter.reset()
	return budget.ReadAll(ctx, r)
}

// fail ends the connection because of an error in reading.
func (c *Connection) fail(err error) {
	closed, byClient := errors.AsType[websocket.CloseError](err)
	switch {
	case byClient:
		c.end(closed)
	case errors.Is(err, websocket.ErrMessageTooBig):
		c.close(websocket.StatusMessageTooBig, "a message can have 128 KiB")
	case errors.Is(err, budget.ErrExhausted):
		c.close(websocket.StatusTryAgainLater, "the node is overloaded")
	default:
		c.close(websocket.StatusAbnormalClosure, "the connection was lost")
	}
}

// keep pings the client until the connection ends, and then closes it.
func (c *Connection) keep(ws *websocket.Conn, to Receiver) {
	ticker := time.NewTicker(pingEvery)
	defer ticker.Stop()
	expired := time.After(lifetime)
	for {
		select {
		case <-ticker.C:
			c.checkRoute(to)
			c.meter.reset()
			ping(ws)
		case <-expired:
			c.close(websocket.StatusGoingAway, "a connection lasts two hours")
		case <-c.ending.Done():
			// Both calls have a timeout of their own, and leave the connection closed.
			if closed := c.closing(); closed.Code == websocket.StatusAbnormalClosure {
				_ = ws.CloseNow()
			} else {
				_ = ws.Close(closed.Code, closed.Reason)
			}
			return
		}
	}
}

// ping does not insist on an answer, which may wait behind a message. TCP notices a client that has vanished.
func ping(ws *websocket.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	_ = ws.Ping(ctx)
}

func (c *Connection) checkRoute(to Receiver) {
	if !to.Current() {
		c.close(websocket.StatusGoingAway, "the route has changed")
	}
}

// close begins to close the connection. Only the first reason counts.
func (c *Connection) close(status websocket.StatusCode, reason string) {
	c.end(websocket.CloseError{Code: status, Reason: reason})
}

func (c *Connection) closing() websocket.CloseError {
	closed, _ := errors.AsType[websocket.CloseError](context.Cause(c.ending))
	return closed
}

func (c *Connection) describe() Info {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.info
}
