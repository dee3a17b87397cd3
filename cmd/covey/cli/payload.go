package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/schema"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
)

const (
	// usualMaxBody is a node's default --max-body. The command asks for the real limit only for a larger payload.
	usualMaxBody = 6 << 20
	// streamFileAbove is the size above which a call's payload is read from its file as it is sent.
	streamFileAbove = 1 << 20
)

// payloadFlags supply the event that a command sends.
type payloadFlags struct {
	data, file  string
	contentType string
	attributes  []string
}

func (in *payloadFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	in.registerBody(cmd)
	f.StringVar(&in.contentType, "content-type", "", "media type of the payload")
	f.StringArrayVar(&in.attributes, "attribute", nil, "metadata to send with the payload (`NAME=VALUE`, repeatable)")
}

func (in *payloadFlags) registerBody(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&in.data, "data", "d", "", "the payload")
	cmd.Flags().StringVarP(&in.file, "file", "f", "", "file that contains the payload, or - for standard input")
}

func (in *payloadFlags) fromFile() bool { return in.file != "" && in.file != "-" }

// mediaType returns the payload's type. It is empty for a .json file, --data and standard input, which count as JSON.
func (in *payloadFlags) mediaType() string {
	if in.contentType == "" && in.fromFile() && !strings.EqualFold(filepath.Ext(in.file), ".json") {
		return "application/octet-stream"
	}
	return in.contentType
}

// declaresJSON reports whether the file's name or --content-type says that the payload is JSON.
func (in *payloadFlags) declaresJSON() bool {
	_, isJSON := schema.ContentType(in.mediaType())
	return isJSON && (in.contentType != "" || in.fromFile())
}

// copyTo writes the payload to w. If it exceeds usualMaxBody, copyTo calls limit, and stops reading
// beyond that many bytes. A limit of 0 means any size.
func (in *payloadFlags) copyTo(w io.Writer, cmd *cobra.Command, limit func() (int64, error)) error {
	from, closeInput, err := in.open(cmd)
	if err != nil || from == nil {
		return err
	}
	defer closeInput()
	if in.declaresJSON() {
		from = textfile.NewReader(from)
	}
	err = copyWithin(w, from, limit)
	if errors.Is(err, textfile.ErrEncoding) {
		return usagef("read the payload as JSON: %w, or send its bytes with --content-type application/octet-stream", err)
	}
	return err
}

// open returns the payload, or nil if there is none.
func (in *payloadFlags) open(cmd *cobra.Command) (_ io.Reader, closeInput func(), _ error) {
	switch {
	case cmd.Flags().Changed("data") && in.file != "":
		return nil, nil, usagef("--data and --file cannot be used together")
	case cmd.Flags().Changed("data"):
		return strings.NewReader(in.data), func() {}, nil
	case in.fromFile():
		f, err := os.Open(in.file)
		if err != nil {
			return nil, nil, usagef("read the payload: %w", err)
		}
		return f, func() { _ = f.Close() }, nil // read-only
	case in.file == "" && terminal(cmd.InOrStdin()):
		return nil, func() {}, nil
	}
	return cmd.InOrStdin(), func() {}, nil
}

// copyWithin is the part of copyTo that enforces the limit.
func copyWithin(w io.Writer, r io.Reader, limit func() (int64, error)) error {
	size, err := io.Copy(w, io.LimitReader(r, usualMaxBody+1))
	if err != nil {
		return fmt.Errorf("read the payload: %w", err)
	} else if size <= usualMaxBody {
		return nil
	}
	allowed, err := limit()
	if err != nil {
		return fmt.Errorf("ask for the limit of a payload: %w", err)
	}
	if allowed > 0 {
		r = io.LimitReader(r, allowed+1-size)
	}
	rest, err := io.Copy(w, r)
	if err != nil {
		return fmt.Errorf("read the payload: %w", err)
	} else if allowed > 0 && size+rest > allowed {
		return &payloadTooLargeError{allowed}
	}
	return nil
}

// payloadTooLargeError is what a node would answer, so it has the same exit code.
type payloadTooLargeError struct{ limit int64 }

func (e *payloadTooLargeError) Error() string {
	return fmt.Sprintf("the payload is larger than the %s that the node allows; put the data in a bucket, or raise `covey start --max-body`", size(e.limit))
}

func (*payloadTooLargeError) Unwrap() error { return client.ErrInvalid }

// maxBodyOf returns a limit for copyTo, which is the node's --max-body.
func maxBodyOf(ctx context.Context, c *client.Client, app string) func() (int64, error) {
	return func() (int64, error) {
		limit, err := c.BodyLimit(ctx, app)
		if err != nil {
			return 0, err
		}
		return limit.MaxBytes, nil
	}
}

// read returns a payload for an app that fits in one request, and its media type.
func (in *payloadFlags) read(cmd *cobra.Command, c *client.Client, app string) (body []byte, contentType string, err error) {
	var all bytes.Buffer
	if err := in.copyTo(&all, cmd, maxBodyOf(cmd.Context(), c, app)); err != nil {
		return nil, "", err
	}
	return all.Bytes(), in.mediaType(), nil
}

// setPayload gives a call its payload and media type. An asynchronous call may have a payload of any
// size, which then stays in a file until the caller calls release.
func (in *payloadFlags) setPayload(cmd *cobra.Command, c *client.Client, call *client.Call, async bool) (release func(), _ error) {
	call.ContentType = in.mediaType()
	info, err := os.Stat(in.file)
	large := err == nil && info.Mode().IsRegular() && info.Size() > streamFileAbove
	if large && in.fromFile() && !in.declaresJSON() && !cmd.Flags().Changed("data") {
		call.Size = info.Size() // the node refuses too large a size before the upload
		call.Open = func() (io.ReadCloser, error) { return os.Open(in.file) }
		return func() {}, nil
	}
	payload := new(spool)
	err = in.copyTo(payload, cmd, func() (int64, error) {
		v, err := c.MapVersion(cmd.Context(), client.MapOptions{Call: *call})
		if err != nil {
			return 0, err
		} else if async || v.Job {
			return v.MaxPayload, nil
		}
		return maxBodyOf(cmd.Context(), c, cmp.Or(call.App, "default"))()
	})
	if err != nil {
		payload.close()
		return nil, err
	}
	if payload.file == nil {
		call.Body = payload.memory
	} else {
		call.Size = payload.size
		call.Open = func() (io.ReadCloser, error) { return io.NopCloser(payload.reader()), nil }
	}
	return payload.close, nil
}

// spool keeps up to usualMaxBody bytes in memory, and more in a temporary file.
type spool struct {
	memory []byte
	file   *os.File
	size   int64
}

func (s *spool) Write(p []byte) (_ int, err error) {
	s.size += int64(len(p))
	if s.size <= usualMaxBody {
		s.memory = append(s.memory, p...)
		return len(p), nil
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "covey-payload-"); err != nil {
			return 0, err
		}
		_ = os.Remove(s.file.Name()) // otherwise it stays in the temporary directory
		if _, err := s.file.Write(s.memory); err != nil {
			return 0, err
		}
	}
	return s.file.Write(p)
}

// reader reads all that has been written.
func (s *spool) reader() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.memory)
	}
	return io.NewSectionReader(s.file, 0, s.size)
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // its content has been sent
	}
}
