// The protection of unfinished work, and the outcomes of requests whose pages the user has left.

import { useLayoutEffect, useState } from "preact/hooks";

import { Button } from "../ui/controls";
import { Dialog } from "../ui/Dialog";
import { DatabaseName, explain, Notice } from "../ui/states";
import { countText } from "../values/format";
import { session, useSlot, type Work } from "./session";

function WorkList({ works, onFollow }: { works: Work[]; onFollow(): void }) {
  return (
    <ul>
      {works.map(({ title, link, isRunning }) => (
        <li>
          <a href={link} onClick={onFollow}>
            {title}
          </a>{" "}
          <DatabaseName address={link} />
          {isRunning && " (still running)"}
        </li>
      ))}
    </ul>
  );
}

/** The list of drafts and the button to sign out. It also asks before the tab reloads or closes. */
export function Guard({ onSignOut }: { onSignOut(): void }) {
  const unfinished = useSlot(session.unfinished);
  const [dialog, setDialog] = useState<"drafts" | "sign out">();
  const works = [...unfinished.value.values()];
  const drafts = works.filter((work) => !work.isRunning);
  const close = () => setDialog(undefined);

  useLayoutEffect(() => {
    const warn = (event: Event) => unfinished.value.size > 0 && event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, []);

  return (
    <>
      {drafts.length > 0 && (
        <Button kind="quiet" icon="file" onClick={() => setDialog("drafts")}>
          {countText(drafts.length, "draft")}
        </Button>
      )}
      <Button
        kind="quiet"
        icon="exit"
        onClick={() => (works.length ? setDialog("sign out") : onSignOut())}
      >
        Sign out
      </Button>
      {dialog === "drafts" && (
        <Dialog title="Drafts" onClose={close}>
          <p>These are kept until you reload the page, close the tab or sign out.</p>
          <WorkList works={drafts} onFollow={close} />
        </Dialog>
      )}
      {dialog === "sign out" && (
        <Dialog
          title="Sign out and discard your work?"
          action={{
            label: "Discard and sign out",
            isDestructive: true,
            run: async () => onSignOut(),
          }}
          onClose={close}
        >
          <WorkList works={works} onFollow={close} />
        </Dialog>
      )}
    </>
  );
}

export function Outcomes() {
  const outcomes = useSlot(session.outcomes);
  return (
    <>
      {outcomes.value.map((outcome) => {
        const { title, link, message = "Done.", error } = outcome;
        const dismiss = () => outcomes.set(outcomes.value.filter((each) => each !== outcome));
        return (
          <Notice tone={error ? "danger" : "info"}>
            <p>
              <a href={link} onClick={dismiss}>
                {title}
              </a>{" "}
              <DatabaseName address={link} />
              <br />
              {error ? explain(error) : message}
            </p>
            <Button onClick={dismiss}>Dismiss</Button>
          </Notice>
        );
      })}
    </>
  );
}
