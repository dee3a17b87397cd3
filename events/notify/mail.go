package notify

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"
)

// maxReplies limits what an SMTP server may send in one session, including its TLS handshake.
const maxReplies = 128 << 10

// maxLine is the length at which a subject or an address is cut.
const maxLine = 900

// mail sends the event as one email on a new connection.
func (a *attempt) mail(ctx context.Context) error {
	msg, err := a.message()
	if err != nil {
		return err
	}
	raw, err := a.dial(ctx, "tcp", a.address())
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()

	var conn net.Conn = limitedConn{raw, io.LimitReader(raw, maxReplies)}
	config := &tls.Config{ServerName: a.url.Hostname(), RootCAs: a.roots}
	policy := mail.TLSMandatory
	switch a.url.Scheme {
	case "smtps":
		conn = tls.Client(conn, config)
		policy = mail.NoTLS // it needs no STARTTLS
	case insecureSMTP:
		policy = mail.NoTLS
	}
	options := []mail.Option{
		mail.WithTLSPolicy(policy), mail.WithTLSConfig(config), mail.WithTimeout(sendTimeout),
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
	}
	client, err := mail.NewClient(a.url.Hostname(), options...)
	if err != nil {
		return err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil && a.url.Scheme != insecureSMTP {
		return fmt.Errorf("start SMTP session: %w; the nodes must trust the server's CA (SSL_CERT_FILE), and a relay without TLS needs %s://", err, insecureSMTP)
	} else if err != nil {
		return fmt.Errorf("start SMTP session: %w", err)
	}
	if err := a.logIn(session); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	err = client.SendWithSMTPClient(session, msg)
	if msg.IsDelivered() {
		_ = session.Quit() // a failure must not send the email again
		return nil
	}
	if reply, ok := errors.AsType[*mail.SendError](err); ok && reply.ErrorCode() >= 500 {
		return fmt.Errorf("%w: %w", ErrUndeliverable, err)
	}
	return err
}

// logIn uses PLAIN or LOGIN, which every provider offers over TLS. With SCRAM, the server
// would decide how long this node computes.
func (a *attempt) logIn(session *smtp.Client) error {
	if a.url.User == nil {
		return nil
	}
	password, _ := a.url.User.Password()
	if _, mechanisms := session.Extension("AUTH"); slices.Contains(strings.Fields(mechanisms), "PLAIN") {
		return session.Auth(smtp.PlainAuth("", a.url.User.Username(), password, a.url.Hostname(), false))
	}
	return session.Auth(smtp.LoginAuth(a.url.User.Username(), password, a.url.Hostname(), false))
}

// message builds the email. Its Message-ID is the same in every attempt, so that mailboxes
// can drop duplicates.
func (a *attempt) message() (*mail.Msg, error) {
	var errs []error
	line := func(template string) string {
		text, err := a.event.render(template, "text/plain")
		errs = append(errs, err)
		return strings.Join(strings.Fields(text[:min(len(text), maxLine)]), " ")
	}
	e := a.receiver
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	msg.Subject(line(e.GetSubject()))
	from, to := line(e.GetFrom()), make([]string, len(e.GetTo()))
	for i, template := range e.GetTo() {
		to[i] = line(template)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if err := msg.From(from); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUndeliverable, err)
	}
	if err := msg.To(to...); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUndeliverable, err)
	}
	sender := msg.GetFrom()[0].Address
	msg.SetMessageIDWithValue(a.deliveryID() + sender[strings.LastIndexByte(sender, '@'):])
	msg.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no automatic replies
	for name, value := range a.headers {
		msg.SetGenHeader(mail.Header(name), value)
	}
	media, _, _ := strings.Cut(e.GetContentType(), ";") // the library adds the charset
	msg.SetBodyString(mail.ContentType(media), string(a.body))
	return msg, nil
}

// limitedConn reads through another reader.
type limitedConn struct {
	net.Conn
	reader io.Reader
}

func (c limitedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
