package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"unicode"

	"golang.org/x/term"
)

// printable replaces the characters that could command a terminal, fake a line of ours, or reorder text.
// Unlike unicode.IsPrint, it keeps the joiners and spaces that scripts and emoji need.
func printable(s string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsControl(c) || unicode.Is(layoutControls, c) {
			return unicode.ReplacementChar
		}
		return c
	}, s)
}

var layoutControls = &unicode.RangeTable{R16: []unicode.Range16{
	{Lo: 0x2028, Hi: 0x202e, Stride: 1}, // line and paragraph separators, bidi embeddings and overrides
	{Lo: 0x2066, Hi: 0x206f, Stride: 1}, // bidi isolates, deprecated shaping controls
	{Lo: 0xfff9, Hi: 0xfffb, Stride: 1}, // annotations, which may hide text
}}

// isTerminal reports whether stream is a terminal that understands escape sequences.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok || os.Getenv("TERM") == "dumb" {
		return false
	}
	if runtime.GOOS == "windows" && os.Getenv("WT_SESSION") == "" {
		return false // outside Windows Terminal, escape sequences may be turned off
	}
	return term.IsTerminal(int(f.Fd()))
}

// An editor reads lines with editing and history, and prints output above the line that is being typed.
type editor struct {
	lines    *os.File // the lines that were entered
	terminal *term.Terminal
	out      *os.File
	inFD     int
	before   *term.State
}

// newEditor puts the terminal into raw mode until restore is called or the input ends.
// Ctrl-C sends no signal in that mode, so the editor calls interrupt instead.
func newEditor(in, out *os.File, interrupt func()) (*editor, error) {
	// Unlike io.Pipe, this has a buffer, so Ctrl-C is seen while the program is busy with an earlier line.
	lines, entered, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	inFD := int(in.Fd())
	before, err := term.MakeRaw(inFD)
	if err != nil {
		return nil, err
	}
	e := &editor{lines: lines, out: out, inFD: inFD, before: before}
	e.terminal = term.NewTerminal(&device{Writer: out, keys: bufio.NewReader(in), onKey: e.resize, interrupt: interrupt}, "> ")
	go e.copyLines(entered) // a read cannot be interrupted: it ends with the program
	return e, nil
}

func (e *editor) copyLines(to io.WriteCloser) {
	defer to.Close()
	defer e.restore()
	for {
		line, err := e.terminal.ReadLine()
		if err != nil && err != term.ErrPasteIndicator {
			return
		}
		fmt.Fprintln(to, line)
	}
}

func (e *editor) Write(p []byte) (int, error) {
	e.resize()
	return e.terminal.Write(p)
}

// resize is called before drawing, which unlike SIGWINCH works on every platform.
func (e *editor) resize() {
	width, height, err := term.GetSize(int(e.out.Fd()))
	if err == nil && width > 0 {
		_ = e.terminal.SetSize(width, height)
	}
}

// restore leaves raw mode and erases the prompt. It may be called more than once.
func (e *editor) restore() {
	_ = term.Restore(e.inFD, e.before)
	e.terminal.SetPrompt("")
	fmt.Fprint(e.out, "\r\x1b[K")
}

// A device is the screen and keyboard as term.Terminal sees them.
type device struct {
	io.Writer
	keys      *bufio.Reader
	onKey     func()
	interrupt func()
}

func (d *device) Read(p []byte) (int, error) {
	const ctrlC = 0x03
	key, _, err := d.keys.ReadRune()
	if err != nil {
		return 0, err
	}
	switch key {
	case ctrlC:
		d.interrupt()
		return 0, io.EOF
	case '\t': // term.Terminal would drop it, joining pasted words
		key = ' '
	case unicode.ReplacementChar: // and this too
		key = '?'
	}
	d.onKey()
	return copy(p, string(key)), nil
}
