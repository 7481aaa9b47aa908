// The share of a deterministic run's branches that fail, from each moment that `squall shrink` has measured.

/**
 * @typedef {object} Curve
 * @property {Record<"time_ns" | "failed" | "futures", number>[]} moments
 * @property {[number, number] | null} jump
 */

class Futures extends Track {
  /** @param {any} app */
  constructor(app) {
    super(app, "Branches", 84);
    /** @type {Curve} */
    this.curve = app.run.meta.futures;
    this.captionAbove();
  }

  /**
   * @param {CanvasRenderingContext2D} ctx
   * @param {number} _width
   * @param {number} height
   */
  draw(ctx, _width, height) {
    const { axis } = this.app, { moments, jump } = this.curve, top = 10, bottom = height - 10;
    const { line, quiet, bad } = /** @type {any} */ (theme);
    /** @param {number} share */
    const y = share => bottom - share * (bottom - top);
    this.background(ctx, height);
    ctx.textAlign = "right";
    for (const share of [0, .5, 1]) {
      ctx.fillStyle = line;
      ctx.fillRect(axis.gutter, Math.round(y(share)), axis.plot, 1);
      ctx.fillStyle = quiet;
      ctx.fillText(`${share * 100} %`, axis.gutter - 8, y(share));
    }
    this.inside(ctx, height, () => {
      const places = moments.map(({ time_ns, failed, futures }) => [axis.x(time_ns), y(failed / futures)]);
      ctx.fillStyle = bad;
      ctx.strokeStyle = bad;
      ctx.beginPath();
      for (const [x, y] of places) ctx.lineTo(x, y);
      ctx.stroke();
      for (const [x, y] of places) {
        ctx.beginPath();
        ctx.arc(x, y, 2.5, 0, 2 * Math.PI);
        ctx.fill();
      }
      if (!jump) return;
      ctx.globalAlpha = .25;
      ctx.fillRect(axis.x(jump[0]) - 2, 0, axis.x(jump[1]) - axis.x(jump[0]) + 4, height);
      ctx.globalAlpha = 1;
    });
    this.say("Branches that fail without further faults or pauses", jump ? [["shaded: the jump", bad]] : []);
  }

  /** @returns {any} */
  tipAt(x = 0) {
    const time = this.app.axis.time(x);
    const nearest = this.curve.moments.reduce((a, b) => Math.abs(b.time_ns - time) < Math.abs(a.time_ns - time) ? b : a);
    return `from ${moment(nearest.time_ns)}\n${nearest.failed} of ${nearest.futures} branches fail`;
  }

  clickAt() {
    const { jump } = this.curve;
    if (jump) this.app.axis.frameAround(jump[0] - 5e7, jump[1] + 5e7, .25);
  }
}
