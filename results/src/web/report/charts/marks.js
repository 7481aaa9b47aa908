// The anomalies on the timeline: all of them, whether they have a card or not.

class Marks extends Track {
  constructor(app) {
    super(app, "", 26);
    this.caption.remove();
    const { run } = app;
    this.also = run.meta.also.map(event => run.opOfEvent[event]).filter(op => op < run.n);
    this.groups = [];
  }

  draw(ctx, width, height) {
    const { axis, run, anomaly } = this.app, { anomalies } = run.meta, middle = height / 2;
    ctx.fillStyle = theme.bad;
    ctx.textAlign = "right";
    ctx.fillText("anomalies", axis.gutter - 8, middle, axis.gutter - 10);
    this.inside(ctx, height, () => {
      ctx.globalAlpha = .35;
      for (const op of this.also) ctx.fillRect(axis.x(run.end[op]) - 1, 4, 2, height - 8);
      const current = anomalies[anomaly];
      if (current) {
        const x = axis.x(current.start_ns);
        ctx.fillRect(x, middle - 2, Math.max(2, axis.x(current.end_ns) - x), 4);
      }
      ctx.globalAlpha = 1;
      this.groups = this.group(axis);
      for (const group of this.groups) {
        const own = group.members.includes(anomaly);
        const text = group.members.length === 1 ? String(group.members[0] + 1) : own ? `${anomaly + 1} of ${group.members.length}` : `${group.members.length}×`;
        const wide = Math.max(17, ctx.measureText(text).width + 10);
        // A mark at either end is whole.
        if (group.x >= axis.gutter && group.x <= axis.gutter + axis.plot) {
          group.x = Math.max(axis.gutter + wide / 2 + 1, Math.min(axis.gutter + axis.plot - wide / 2 - 1, group.x));
        }
        ctx.fillStyle = own ? theme.bad : theme.card;
        ctx.strokeStyle = theme.bad;
        ctx.lineWidth = 1.5;
        ctx.beginPath();
        ctx.roundRect(group.x - wide / 2, middle - 8.5, wide, 17, 8.5);
        ctx.fill();
        ctx.stroke();
        ctx.lineWidth = 1;
        ctx.textAlign = "center";
        ctx.fillStyle = own ? theme.card : theme.bad;
        ctx.fillText(text, group.x, middle + .5);
        group.reach = wide / 2 + 2;
      }
    });
  }

  /** Anomalies stand where they showed; those that would cover each other share a mark. */
  group(axis) {
    const order = this.app.run.meta.anomalies.map((anomaly, nth) => ({ x: axis.x(anomaly.end_ns), nth }));
    order.sort((a, b) => a.x - b.x || a.nth - b.nth);
    const groups = [];
    for (const { x, nth } of order) {
      const last = groups.at(-1);
      if (last && x - last.x < 30) last.members.push(nth);
      else groups.push({ x, members: [nth], reach: 0 });
    }
    return groups;
  }

  groupAt(x) { return this.groups.find(group => Math.abs(x - group.x) <= group.reach + 3); }

  tipAt(x) {
    const group = this.groupAt(x);
    if (!group) return null;
    const [first, ...more] = group.members;
    return `anomaly ${first + 1}: ${this.app.sentence(first)}${more.length ? `, and ${more.length} more here` : ""}`;
  }

  /** Opens the anomaly; of several the next one after that which is open. */
  clickAt(x) {
    const members = this.groupAt(x)?.members;
    if (members) this.app.open(members[(members.indexOf(this.app.anomaly) + 1) % members.length]);
  }
}
