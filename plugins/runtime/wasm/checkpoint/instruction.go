package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Opcodes that need special handling.
const (
	opLoop     = 0x03
	opCall     = 0x10
	opIndirect = 0x11
	opRefFunc  = 0xD2
	opMisc     = 0xFC
	opVector   = 0xFD
	opEnd      = 0x0B
)

// skipInstruction skips the immediates of op. The caller handles opCall and opRefFunc.
func skipInstruction(r *reader, op byte) {
	switch {
	case op == opMisc:
		skipMisc(r)
	case op == opVector:
		skipVector(r)
	case op >= 0x45 && op <= 0xC4: // comparisons, arithmetic, conversions
	case op >= 0x28 && op <= 0x3E: // loads and stores: alignment and offset
		r.leb()
		r.leb()
	case op >= 0x20 && op <= 0x26: // local, global and table access
		r.leb()
	default:
		skipControl(r, op)
	}
}

func skipControl(r *reader, op byte) {
	switch op {
	case 0x00, 0x01, 0x05, opEnd, 0x0F, 0x1A, 0x1B, 0xD1: // unreachable, nop, else, end, return, drop, select, ref.is_null
	case 0x02, opLoop, 0x04: // block, loop, if: a type
		r.leb()
	case 0x0C, 0x0D: // br, br_if
		r.leb()
	case 0x0E: // br_table
		for n := r.uint(); n > 0 && r.err == nil; n-- {
			r.leb()
		}
		r.leb()
	case opIndirect: // type and table
		r.leb()
		r.leb()
	case 0x1C: // select with types
		r.bytes()
	case 0x3F, 0x40: // memory.size, memory.grow
		r.leb()
	case 0x41, 0x42: // i32.const, i64.const
		r.leb()
	case 0x43: // f32.const
		r.skip(4)
	case 0x44: // f64.const
		r.skip(8)
	case 0xD0: // ref.null
		r.leb()
	default:
		r.fail(fmt.Errorf("instruction 0x%02x is not in WebAssembly 2.0", op))
	}
}

// skipMisc skips the rest of an instruction with the opMisc prefix.
func skipMisc(r *reader) {
	switch op := r.uint(); {
	case op <= 7: // saturating conversions
	case op == 9, op == 11, op == 13, op >= 15 && op <= 17: // one index
		r.leb()
	case op == 8, op == 10, op == 12, op == 14: // two indices
		r.leb()
		r.leb()
	default:
		r.fail(fmt.Errorf("instruction 0x%02x %d is not in WebAssembly 2.0", opMisc, op))
	}
}

// skipVector skips the rest of an instruction with the opVector prefix.
func skipVector(r *reader) {
	const last = 0xFF // f64x2.convert_low_i32x4_u, the highest opcode in WebAssembly 2.0
	switch op := r.uint(); {
	case op <= 11, op == 92, op == 93: // loads and stores
		r.leb()
		r.leb()
	case op == 12, op == 13: // v128.const, i8x16.shuffle
		r.skip(16)
	case op >= 21 && op <= 34: // one lane
		r.byte()
	case op >= 84 && op <= 91: // loads and stores of one lane
		r.leb()
		r.leb()
		r.byte()
	case op > last:
		r.fail(fmt.Errorf("instruction 0x%02x %d is not in WebAssembly 2.0", opVector, op))
	}
}

// errTruncated reports an unexpected end of input.
var errTruncated = errors.New("the module is truncated")

// reader reads the binary format. After its first error it returns zeros.
type reader struct {
	b   []byte
	at  int
	err error
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
	r.at = len(r.b)
}

func (r *reader) done() bool { return r.at >= len(r.b) }

func (r *reader) byte() byte {
	if r.done() {
		r.fail(errTruncated)
		return 0
	}
	c := r.b[r.at]
	r.at++
	return c
}

// skip consumes and returns n bytes.
func (r *reader) skip(n uint64) []byte {
	if n > uint64(len(r.b)-r.at) {
		r.fail(errTruncated)
		return nil
	}
	b := r.b[r.at : r.at+int(n)]
	r.at += int(n)
	return b
}

// uint reads an unsigned number.
func (r *reader) uint() uint64 {
	v, n := binary.Uvarint(r.b[r.at:])
	if n <= 0 {
		r.fail(errTruncated)
		return 0
	}
	r.at += n
	return v
}

// leb skips a signed or unsigned LEB128 number.
func (r *reader) leb() {
	for r.byte()&0x80 != 0 {
	}
}

// bytes reads a length-prefixed byte string.
func (r *reader) bytes() []byte { return r.skip(r.uint()) }
