package meet

import (
	"fmt"
	"image"
	"image/color"
	"io"
	"strings"

	"github.com/boombuler/barcode/qr"

	"github.com/sotto-relay/sotto/internal/terminal"
)

// quietZone is the width of the light margin that scanners need, in modules.
const quietZone = 4

// WriteQR draws text as a QR code, with two rows of modules in each line. The light modules are drawn,
// which suits a dark background. On a terminal it sets those colors.
func WriteQR(w io.Writer, text string) error {
	code, err := qr.Encode(text, qr.L, qr.Auto)
	if err != nil {
		return fmt.Errorf("--qr: %w", err)
	}
	light := func(x, y int) int {
		if image.Pt(x, y).In(code.Bounds()) && color.GrayModel.Convert(code.At(x, y)) == (color.Gray{}) {
			return 0
		}
		return 1
	}
	start, end := "", "\n"
	if terminal.EnableEscapes(w) {
		start, end = "\x1b[97;40m", "\x1b[0m\n"
	}
	var b strings.Builder
	blocks, area := []rune(" ▄▀█"), code.Bounds().Inset(-quietZone)
	for y := area.Min.Y; y < area.Max.Y; y += 2 {
		b.WriteString(start)
		for x := area.Min.X; x < area.Max.X; x++ {
			b.WriteRune(blocks[2*light(x, y)+light(x, y+1)])
		}
		b.WriteString(end)
	}
	_, err = io.WriteString(w, b.String())
	return err
}
