// A line chart of recent samples, drawn by uPlot.

import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";

import type { Rates } from "../../api/cluster";
import type { Sample } from "./useStatus";

const HEIGHT = 210;
const SPAN_S_MIN = 60;
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

interface Line {
  label: string;
  field: keyof Rates;
  /** The name of a CSS variable. It is read at each redraw, so it follows the theme. */
  color: string;
}

export const figure = (value: number | null | undefined) =>
  value == null
    ? "–"
    : value.toLocaleString(undefined, { maximumFractionDigits: value < 100 ? 1 : 0 });

function options(lines: Line[], element: HTMLElement): uPlot.Options {
  const color = (name: string) => () => getComputedStyle(element).getPropertyValue(name);
  const axis = {
    stroke: color("--muted"),
    font: `11px ${getComputedStyle(element).fontFamily}`,
    grid: { stroke: color("--border"), width: 1 },
    ticks: { show: false },
  };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false, y: false } },
    legend: { markers: { width: 0, fill: (_, index) => `var(${lines[index - 1]!.color})` } },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - SPAN_S_MIN), last] },
      y: { range: (_, __, highest) => [0, Math.max(1, (highest ?? 0) * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 30,
        space: 110,
        values: (_, times) => times.map((s) => CLOCK.format(s * 1000)),
      },
      { ...axis, size: 52 },
    ],
    series: [
      {
        label: "Time",
        value: (_, seconds) => (seconds == null ? "now" : CLOCK.format(seconds * 1000)),
      },
      ...lines.map((line, index): uPlot.Series => ({
        label: line.label,
        stroke: color(line.color),
        width: 2,
        points: { size: 4, fill: color(line.color) },
        // Without the pointer on the chart, the legend shows the latest value.
        value: (plot, value, _, at) => figure(at == null ? plot.data[index + 1]?.at(-1) : value),
      })),
    ],
  };
}

export function Chart({
  title,
  lines,
  samples,
}: {
  title: string;
  lines: Line[];
  samples: Sample[];
}) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);

  useLayoutEffect(() => {
    const target = element.current!;
    const chart = new uPlot(options(lines, target), [[], ...lines.map(() => [])], target);
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: target.clientWidth, height: HEIGHT }),
    );
    observer.observe(target);
    const themeObserver = new MutationObserver(() => chart.redraw());
    themeObserver.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    plot.current = chart;
    return () => {
      observer.disconnect();
      themeObserver.disconnect();
      chart.destroy();
    };
  }, []);

  useLayoutEffect(() => {
    const columns = lines.map((line) => samples.map((sample) => sample[line.field]));
    plot.current!.setData([samples.map((sample) => sample.timeS), ...columns]);
  }, [samples]);

  return (
    <section class="card" aria-label={title}>
      <div class="toolbar">
        <h2>{title}</h2>
      </div>
      <div class="chart" ref={element} />
    </section>
  );
}
