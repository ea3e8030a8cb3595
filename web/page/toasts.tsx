// Renders the toasts at the bottom of krgview's page: short reports on user actions, with an optional button
// such as Undo.
import type { JSX } from 'preact';
import type { Toast } from './actions';

interface ToastsProps {
  readonly toasts: readonly Toast[];
  readonly onDismiss: (toast: Toast) => void;
}

export function Toasts({ toasts, onDismiss }: ToastsProps): JSX.Element {
  return (
    <div class="notes" role="status">
      {toasts.map((toast) => (
        <p key={toast.id} class={toast.kind}>
          {toast.text}
          {toast.button !== undefined && (
            <button
              onClick={() => {
                onDismiss(toast);
                toast.button?.[1]();
              }}
            >
              {toast.button[0]}
            </button>
          )}
        </p>
      ))}
    </div>
  );
}
